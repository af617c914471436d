// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestTwoReadingsAreRefusedUnlessInForce(t *testing.T) {
	const start = "[destinations]\na = '/a'\nb = '/b'\n[[rule]]\ncopies = [{ to = 'a', age = '4m' }]\n"
	parse := func(settings string) *Policy {
		t.Helper()
		p, err := Parse([]byte(start + settings))
		if err != nil {
			t.Fatalf("%s: %v", settings, err)
		}
		return p
	}
	const months, bits = "'6m' can mean minutes or months: write 6min or 180d", "'9Mb' can mean bytes or bits"
	plain := parse("copy_within = '6m'\n[release]\nmin_age = '6m'\n[log]\nkeep = '6min'\nsize = '9Mb'")
	if err := plain.RefuseUnclear(nil); err != nil {
		t.Error(err)
	}
	for settings, want := range map[string]string{
		"[log]\nKeep = '6m'":                                           "line 7: log.keep: " + months,
		"[maintenance]\nkeep_deleted = '6m'":                           months,
		"[maintenance]\nscrub_every = '6m'":                            months,
		"[limits]\na = { verify_every = '6m' }":                        "limits.a.verify_every: " + months,
		"min_age = '6m'":                                               months,
		"release_after = '6m'":                                         months,
		"verify_before_release = '6m'":                                 months,
		"[[rule]]\ncopies = [{ to = 'a', keep = '6m' }, { to = 'b' }]": months,
		"[maintenance]\nverify_rate = '9Mb'":                           bits,
		"[limits]\na = { read = '9Mb' }":                               bits,
		"[limits.a]\nwrite = '08:00,9Mb 18:00,off'":                    bits,
	} {
		p := parse(settings)
		for _, inForce := range []*Policy{nil, plain} {
			err := p.RefuseUnclear(inForce)
			if !errors.Is(err, syscall.EINVAL) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %s", settings, err, want)
			}
		}
		if err := parse("fixity = 'sha256'\n" + settings).RefuseUnclear(p); err != nil {
			t.Errorf("%s is in force, but: %v", settings, err)
		}
	}
	p := parse("[log]\nkeep = '6m'\n[maintenance]\nkeep_deleted = '6m'\n[limits]\na = { write = '9Mb' }")
	keep, _ := p.LogLimits()
	_, write := p.RatesAt("a", time.Time{})
	if keep != 180*day || write != 9<<20 || p.KeepDeleted(nil) != 6*time.Minute {
		t.Errorf("in force are %v, %d and %v", keep, write, p.KeepDeleted(nil))
	}
	if p, _ := Parse([]byte(New([]string{"s3://b?lock=6m"}))); len(p.Unclear()) != 1 {
		t.Errorf("a lock of 6m gives %q", p.Unclear())
	}
}
