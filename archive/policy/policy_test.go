// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

func load(text string) (*Policy, error) {
	p, err := Parse([]byte(text))
	if err == nil {
		_, err = p.LookupOwnersOr(nil)
	}
	return p, err
}

func TestFirstMatch(t *testing.T) {
	text := "[destinations]\na = '/a'\n"
	for _, conditions := range []string{
		`path = "/home/*/tmp/"`, `name = "*.{o,tmp}"`, "min_size = '1.5k'\nmax_size = 2000", "user = 'root'\ngroup = 7",
		"min_age = '1d'\nmax_age = '1w'",
	} {
		text += "[[rule]]\nno_archive = true\n" + conditions + "\n"
	}
	p, err := load("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	for f, want := range map[File]string{
		{Path: "home/a/tmp/b/c.o"}: "rule 1 (path = /home/*/tmp/)", {Path: "home/a/tmp2/c.o"}: "rule 2",
		{Path: "c.o/d"}: "the default",
		{Size: 1536}:    "rule 3", {Size: 1535}: "the default", {Size: 2001}: "the default", {GID: 7}: "rule 4",
		{UID: 1, GID: 7}: "the default", {Age: 48 * time.Hour}: "rule 5", {Age: 200 * time.Hour}: "the default",
	} {
		if got := p.Match(&f).String(); !strings.HasPrefix(got, want) {
			t.Errorf("%+v gets %s, want %s", f, got, want)
		}
	}
	if p.Release.High != 85 || p.Maintenance.KeepDeleted.Hours() != 720 {
		t.Errorf("defaults are missing: %+v", p)
	}
}

func TestErrors(t *testing.T) {
	good := New([]string{"/a", "s3://b"})
	if _, err := load(good); err != nil {
		t.Fatal(err)
	}
	for _, c := range [][3]string{
		{"files =", "fils =", "line 7: there is no setting objects.fils"},
		{`"256M"`, "256M", "line 6: "},
		{`"30d"`, "30", "line 32: '30' is not a time"},
		{`"30d"`, "[1]", "line 32: the value must be a time"},
		{"high = 85", `high = "85%"`, "line 15: the value must be a number"},
		{"by = []", `by = "user"`, "line 28: the value must be a list"},
		{`"/a"`, "5", "must be text in quotes"},
		{`"1M"`, "-1", "'-1' is not a size"},
		{"low = 80", "low = 90", "low not above high"},
		{`"/a"`, `"a"`, "must start with /"},
		{`to = "copy2"`, `to = "tape"`, `rule 1: there is no destination "tape"`},
		{`to = "copy2"`, `to = "copy1"`, "two copies"},
		{"\ncopies", "\nuser = 'no such user'\ncopies", "knows no user"},
		{"\ncopies", "\nname = '[a'\ncopies", "not a valid pattern"},
		{"\ncopies", "\n#", "needs either copies"},
		{good, "", "[destinations] is missing"},
	} {
		if _, err := load(strings.Replace(good, c[0], c[1], 1)); !errors.Is(err, syscall.EINVAL) ||
			!strings.Contains(err.Error(), c[2]) {
			t.Errorf("%q: %v, want %s", c[1], err, c[2])
		}
	}
}

func TestLaterSettings(t *testing.T) {
	const day = 24 * time.Hour
	text := New([]string{"/a"})
	p, err := load(text)
	if err != nil {
		t.Fatal(err)
	}
	r := p.Rules[0]
	if p.Maintenance.ScrubEvery.Duration != 180*day || p.Maintenance.ScrubRate != nil ||
		r.CopyWithin.Duration != day || r.VerifyBeforeRelease != nil {
		t.Errorf("the defaults are %+v", p)
	}
	text = strings.NewReplacer(`# scrub_every = "180d"`, `scrub_every = "0"`,
		`# scrub_rate = "20M"`, "scrub_rate = 5").Replace(text)
	if p, err = load(text + "verify_before_release = '0'"); err != nil {
		t.Fatal(err)
	}
	r = p.Rules[0]
	if p.Maintenance.ScrubEvery.Duration != 0 || p.Maintenance.ScrubRate.Bytes != 5 ||
		r.CopyWithin.Duration != day || r.VerifyBeforeRelease.Duration != 0 {
		t.Errorf("the settings are %+v", p)
	}
	for _, key := range []string{"copy_within", "verify_before_release", "release_after", "keep_deleted"} {
		if _, err := load(text + "[[rule]]\nno_archive = true\n" + key + " = '1d'"); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("%s with no_archive: %v", key, err)
		}
	}
}

func TestKeepDeleted(t *testing.T) {
	for value, want := range map[string]time.Duration{"0": 0, "1h": time.Hour, "forever": forever, "290y": forever} {
		p, err := load(strings.Replace(New([]string{"/a"}), `"30d"`, `"`+value+`"`, 1))
		if err != nil || p.Maintenance.KeepDeleted.Duration != want {
			t.Errorf("%s: %+v, %v", value, p, err)
		}
	}
	if _, err := load(strings.Replace(New([]string{"/a"}), `"7d"`, `"forever"`, 1)); err == nil {
		t.Error("a task may run every forever")
	}
}

func TestReleaseAfterConflictsWithNoRelease(t *testing.T) {
	const text = "[destinations]\na = '/a'\n[[rule]]\ncopies = [{ to = 'a' }]\nrelease_after = '90d'\n"
	if p, err := load(text); err != nil || !p.ReleasesByAge() {
		t.Errorf("%+v, %v", p, err)
	}
	if _, err := load(text + "no_release = true"); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("with no_release: %v", err)
	}
}

func TestFixity(t *testing.T) {
	const start = "[destinations]\na = '/a'\n[[rule]]\n"
	if p, err := load(start + "copies = [{ to = 'a' }]\nfixity = 'sha256'"); err != nil ||
		p.Rules[0].Fixity != "sha256" {
		t.Errorf("%+v, %v", p, err)
	}
	for _, rule := range []string{"copies = [{ to = 'a' }]\nfixity = 'md5'", "no_archive = true\nfixity = 'sha256'"} {
		if _, err := load(start + rule); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("%q: %v", rule, err)
		}
	}
}

func TestAbsentKeysHaveTheValuesOfInit(t *testing.T) {
	short, err := load("[destinations]\ncopy1 = '/a'\n[[rule]]\npath = 'a'\ncopies = [{ to = 'copy1', age = '7d' }]")
	if err != nil {
		t.Fatal(err)
	}
	full, _ := load(New([]string{"/a"}))
	if short.Release != full.Release || short.Recall != full.Recall || short.Maintenance != full.Maintenance ||
		short.Objects != full.Objects {
		t.Errorf("a short policy has %+v, and that of init %+v", short, full)
	}
	own, other := short.Match(&File{Path: "a/f"}), short.Match(&File{Path: "b"})
	if !own.ChecksReads() || own.Within("copy1") != 8*24*time.Hour {
		t.Errorf("the rule is %+v", *own)
	}
	if !other.ChecksReads() || !slices.Equal(other.Copies, full.Rules[0].Copies) {
		t.Errorf("the default rule is %+v", *other)
	}
}

func TestDestinationsOfTheDefaultRule(t *testing.T) {
	for rule, want := range map[string]string{
		"no_archive = true":                                 "abc",
		"copies = [{ to = 'c' }, { to = 'a' }]":             "ca",
		"copies = [{ to = 'b', keep = '0' }, { to = 'a' }]": "a",
	} {
		p, err := load("[destinations]\na = '/a'\nb = '/b'\nc = '/c'\n[[rule]]\npath = 'x'\n" + rule)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, c := range p.Match(&File{Path: "y"}).Copies {
			got += c.To
		}
		if got != want {
			t.Errorf("beside %s, other files go to %q, want %q", rule, got, want)
		}
	}
}

// The first comment of such a file would hide all its settings.
func TestLinesThatEndWithCR(t *testing.T) {
	if _, err := load("# the policy\r[destinations]\ra = '/x'\r"); err == nil ||
		!strings.Contains(err.Error(), "CR alone") {
		t.Errorf("the error is %v", err)
	}
}
