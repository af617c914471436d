// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"scoutfs/mount"
)

func TestSplitOptions(t *testing.T) {
	for in, want := range map[string][]string{
		"":                       nil,
		" , ,,":                  nil,
		"a, b=1,\tc,":            {"a", "b=1", "c"},
		`context="x:c1,c2",ro`:   {`context="x:c1,c2"`, "ro"},
		`metadev_path="/a, b",x`: {`metadev_path="/a, b"`, "x"},
		"a=x y":                  {"a=x y"},
	} {
		if got, err := mount.SplitOptions(in); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q %v, want %q", in, got, err, want)
		}
	}
	if _, err := mount.SplitOptions(`ro,context="a,b`); !errors.Is(err, syscall.EINVAL) ||
		!strings.Contains(err.Error(), "quote") {
		t.Errorf("a quote that is not closed: %v", err)
	}
}

// Options are accepted in the spellings that people use. The error for an unknown option names
// the most similar known one.
func TestOptionsAsTyped(t *testing.T) {
	o, err := mount.ParseOptions(
		`acl, metadev_path="/dev/a,b", data_prealloc_contig_only=FALSE, lock_idle_count="64",lock_idle_count=32,`)
	if err != nil || o.MetadevPath != "/dev/a,b" || o.DataPreallocContigOnly || o.LockIdleCount != 32 {
		t.Errorf("%+v %v", o, err)
	}
	for in, want := range map[string]string{
		"metadevpath=/x":          "did you mean metadev_path?",
		"quorum_slot=1":           "did you mean quorum_slot_nr?",
		"noatme":                  "did you mean noatime?",
		"data_prealloc_block=8":   "did you mean data_prealloc_blocks?",
		"errors=remount-ro":       "unknown option",
		"lock_idle_count=yes":     `"yes" is not a number`,
		"quorum_slot_nr=false":    `"false" is not a number`,
		"orphan_scan_delay=10000": "did you mean orphan_scan_delay_ms?",
	} {
		_, err := mount.ParseOptions(in)
		if !errors.Is(err, syscall.EINVAL) || !strings.HasSuffix(err.Error(), want) ||
			!strings.Contains(err.Error(), in) {
			t.Errorf("%s: %v, want %s", in, err, want)
		}
	}
}

// A remount may repeat the options that the mount was given, and those that it has now.
func TestCheckRemount(t *testing.T) {
	given, err := mount.ParseOptions("metadev_path=/dev/null,quorum_slot_nr=1,data_prealloc_blocks=8")
	if err != nil {
		t.Fatal(err)
	}
	now, err := mount.WithOptions(given, "data_prealloc_blocks=16")
	if err != nil {
		t.Fatal(err)
	}
	for in, want := range map[string]string{
		"": "",
		"metadev_path=/dev/null,quorum_slot_nr=1,data_prealloc_blocks=8,acl": "",
		"metadev_path=/dev/../dev/null,data_prealloc_blocks=16":              "",
		"data_prealloc_blocks=32":                                            `mount option "data_prealloc_blocks=32": cannot be changed by a remount`,
		"noacl":                                                              `mount option "noacl": cannot be changed by a remount`,
		"metadev_path=/dev/zero":                                             `mount option "metadev_path=/dev/zero": cannot be changed by a remount`,
		"bogus":                                                              `mount option "bogus": unknown option`,
	} {
		err := mount.CheckRemount(in, now, given)
		if (err == nil) != (want == "") || err != nil && err.Error() != want {
			t.Errorf("%s: %v, want %s", in, err, want)
		}
	}
}
