// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeSysfs returns a directory with the files of a list of NAME=TEXT.
func fakeSysfs(t *testing.T, files string) string {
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
	return dir
}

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
		if why := whyNotWhole(fakeSysfs(t, files)); !strings.Contains(why, want) || (why == "") != (want == "") {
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

// The name of a path says how it answers.
func TestCommandFindsAPath(t *testing.T) {
	for _, c := range []struct {
		below, tried string
		status       int
		err          error
	}{
		{"1ok/device/state=running 2ok/size=1", "1ok", 0, nil},
		{"1ok/device/state=blocked 2ok/device/state=live", "2ok", 0, nil},
		{"1gone/size=1 2bad/size=1 3conflict/size=1 4ok/size=1", "1gone 2bad 3conflict 4ok", 0, nil},
		{"1conflict/size=1 2gone/size=1", "1conflict 2gone", StatusConflict, nil},
		{"1bad/size=1", "1bad", 2, nil},
		{"1gone/size=1", "1gone", 0, os.ErrNotExist},
		{"dm-0/dm/name=lower dm-0/slaves/1ok/size=1", "1ok", 0, nil},
		{"dm-0/dm/name=empty", "", 0, errNoPath},
		{"1ok/device/state=offline", "", 0, errNoPath},
	} {
		var tried []string
		top := fakeSysfs(t, strings.ReplaceAll("dm/name=top "+c.below, " ", " slaves/"))
		status, err := tryPaths(top, func(dir string) (int, error) {
			name := filepath.Base(dir)
			tried = append(tried, name)
			if name[1:] == "gone" {
				return 0, os.ErrNotExist
			}
			return map[string]int{"bad": 2, "conflict": StatusConflict}[name[1:]], nil
		})
		if strings.Join(tried, " ") != c.tried || status != c.status || !errors.Is(err, c.err) {
			t.Errorf("%s: status %#x and %v after %v", c.below, status, err, tried)
		}
	}
}
