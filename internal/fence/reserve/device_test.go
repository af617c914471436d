// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOnlyWholeDisks(t *testing.T) {
	const mpath = "dm/uuid=mpath-36001405 "
	for files, want := range map[string]string{
		"size=100":                                              "",
		"size=100 slaves/sda/size=100":                          "",
		"size=100 partition=1":                                  "partition",
		"size=90 slaves/sda/size=100":                           "only a part of sda",
		"dm/name=gone":                                          "sysfs",
		"size=9 slaves/a/size=9 slaves/b/size=9":                "several disks",
		mpath + "size=9 slaves/a/size=9 slaves/b/size=10":       "",
		"size=9 slaves/a1/size=9 slaves/a1/partition=1":         "partition",
		"size=9 slaves/dm/size=9 slaves/dm/slaves/sda/size=100": "only a part of sda",
		"size=9 dm/uuid=part1-mpath-3 slaves/dm-0/size=10":      "only a part of dm-0",
	} {
		dir := t.TempDir()
		for _, file := range strings.Fields(files) {
			name, text, _ := strings.Cut(file, "=")
			path := filepath.Join(dir, name)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if why := whyNotWhole(dir); !strings.Contains(why, want) || (why == "") != (want == "") {
			t.Errorf("%s: %q, want %q", files, why, want)
		}
	}
	if _, err := Open(t.TempDir(), "dir").State(); !errors.Is(err, ErrUnsupported) {
		t.Errorf("a directory: %v", err)
	}
}

func TestKeysAreNeverCutOff(t *testing.T) {
	for _, n := range []int{0, usualKeys, usualKeys + 1, maxKeys, maxKeys + 1} {
		keys, err := allKeys(func(room int) ([]Key, int, error) { return make([]Key, min(n, room)), n, nil })
		if (err != nil) != (n > maxKeys) || err == nil && len(keys) != n {
			t.Errorf("%d keys: got %d, %v", n, len(keys), err)
		}
	}
}
