// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package hostdir

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"testing"
)

func TestModesIgnoreUmask(t *testing.T) {
	for _, umask := range []int{0, 0o077} {
		root := t.TempDir() + "/lib/run"
		old := syscall.Umask(umask)
		err := errors.Join(Make(root, "a/b", 0o750), WriteFile(root+"/f", nil, 0o644), WriteFile(root+"/f", nil, 0o666))
		syscall.Umask(old)
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]fs.FileMode{"..": 0o755, ".": 0o755, "a": 0o750, "a/b": 0o750, "f": 0o644} {
			if info, err := os.Stat(root + "/" + name); err != nil || info.Mode().Perm() != want {
				t.Errorf("umask %o: %s: %v, %v, want the mode %o", umask, name, info, err, want)
			}
		}
	}
}

func TestCheck(t *testing.T) {
	for _, c := range []struct {
		path   string
		mode   uint32
		unsafe bool
	}{
		{".", 0o755, false}, {".", 0o1777, false}, {".", 0o777, true},
		{"a", 0o757, true}, {"a", 0o1777, true}, {"a/b", 0o702, true}, {"other", 0o777, false},
	} {
		root := t.TempDir() + "/run"
		err := errors.Join(Make(root, "a/b", 0o755), Make(root, "other", 0o755), syscall.Chmod(root+"/"+c.path, c.mode))
		if err != nil {
			t.Fatal(err)
		}
		for _, err := range []error{Check(root, "missing/c", "a/b"), Make(root, "a/b", 0o755)} {
			if (err != nil) != c.unsafe || c.unsafe && !errors.Is(err, syscall.EPERM) {
				t.Errorf("%s with the mode %o: %v", c.path, c.mode, err)
			}
		}
	}
}
