// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

import (
	"bytes"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/query"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// The system tests compare the results with those of find(1).

func TestRefusals(t *testing.T) {
	for line, want := range map[string]string{
		"-exec rm {} ;": "xargs -0", "-delete": "xargs -0 rm", "-L .": "not followed", "-nmae x": "unknown test",
		"-name a b": "quote patterns", "-name": "needs an argument", "( -true": "without a ')'",
		"-true )": "without a '('", "( )": "must come before", "-o -true": "must come before", "-true -o": "stops",
		"!": "stops", "-type x": "one of f, d", "-type U": "one of", "-type f,": "one of", "-size 1kk": "a size",
		"-size k": "a size", "-links x": "a number", "-links +-1": "a number", "-mtime NaN": "a number",
		"-perm 8": "a mode", "-perm 17777": "a mode", "-perm u": "a mode", "-maxdepth -1": "from 0 on",
		"-user no-such-user": "give the number", "-newer /no/such/file": "no such file", "-newermt soon": "a date",
		"-newertm x": "unknown test", "-state online": "nodata, pending", "-printf %Z": "not offered",
		"-printf %": "not offered", "-printf %T": "not offered", "-printf %Tq": "not offered",
		"-printf %99999p": "a width", "-name [[:foo:]]": "no class", `-regex \(a\)\1`: "back references",
		"-regex [a": "without a ']'", `-regex a\)\|\(b`: "unexpected )", "-regextype awk": "emacs",
		"-print0 --json": "leave one out",
	} {
		if _, err := Parse(strings.Fields(line), Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

func TestOptionsStandAnywhere(t *testing.T) {
	c, err := Parse(strings.Fields("-P --json a - b ! -name --help"), Options{})
	if err != nil || !c.json || c.Help != "" || !slices.Equal(c.Paths, []string{"a", "-", "b"}) {
		t.Errorf("%+v, %v", c, err)
	}
	if c, err = Parse(strings.Fields("a -true --help"), Options{}); err != nil || c.Help != "help" {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestDates(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"2026-1-31": "2026-01-30T23:00:00Z", "2026-01-31 14:30": "2026-01-31T13:30:00Z",
		"2026-01-31T14:30:05.5-02:00": "2026-01-31T16:30:05.5Z", "2026-01-31 14:30:00 UTC": "2026-01-31T14:30:00Z",
		"@-1.5": "1969-12-31T23:59:58.5Z", "yesterday": "2026-03-09T11:00:00Z", "2 months ago": "2026-01-10T11:00:00Z",
		"90 minutes ago": "2026-03-10T09:30:00Z",
	} {
		if got, err := parseDate(text, now); err != nil || got.UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("%s is %v, %v, want %s", text, got, err, want)
		}
	}
}

func TestAgesAndTerminals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)
		disk, root := testvolume.New(t, testvolume.Options{}), &volume.Caller{}
		root.Capable = func(*volume.Caller, int) bool { return true }
		must(disk.Mount().Use(func(v *volume.Volume) error {
			for name, age := range map[string]int64{
				"\x1b": 0, "60": 60, "61": 61, "13h": 13 * 3600, "day-1": 86399, "day": 86400, "day+1": 86401,
				"far": -1 << 62,
			} {
				a, err := v.Mknod(root, format.RootIno, name, syscall.S_IFREG, 0)
				must(err)
				mtime := format.Timespec{Sec: uint64(now.Unix() - age)}
				_, err = v.Setattr(root, a.Ino, &volume.SetAttr{Valid: volume.SetMtime, Mtime: mtime})
				must(err)
			}
			return v.Commit(root)
		}))
		v, err := view.Newest(disk.Meta)
		must(err)
		for line, want := range map[string]string{
			"-mtime 0": `"./\x1b" ./13h ./60 ./61 ./day-1`, "-mtime 1": "./day ./day+1", "-mtime +0": "./day+1",
			"-mtime -0": `"./\x1b" ./far`, "-mmin 1": `"./\x1b"`, "-mmin 2": "./60 ./61",
			`-mmin -1 -printf %f\n`:   `"\x1b" far`,
			"-daystart -mtime 1":      "./13h ./day ./day+1 ./day-1",
			"-name far -printf %TY":   "4611686020200531904.0000000000",
			`-name 60 -printf %T+\cx`: "2026-03-10+11:59:00.0000000000", `-name 60 -printf %{state}%{project}`: "-0",
		} {
			c, err := Parse(strings.Fields("-type f "+line), Options{Now: now, Quote: true})
			must(err)
			q, err := query.OfView(v, query.Options{})
			must(err)
			var out bytes.Buffer
			must(c.Run(t.Context(), q, &out))
			if got := strings.Join(slices.Sorted(strings.FieldsSeq(out.String())), " "); got != want {
				t.Errorf("%s: got %s, want %s", line, got, want)
			}
		}
	})
}
