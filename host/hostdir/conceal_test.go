// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package hostdir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestConceal(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "conceal") // others cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	f, err := os.Create(filepath.Join(dir, "meta"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	expect := func(name string, dirMode os.FileMode, wantOpen int) {
		t.Helper()
		if err := errors.Join(os.Chmod(dir, dirMode), f.Chmod(0o664)); err != nil {
			t.Fatal(err)
		}
		wereOpen, err := Conceal(name)
		st, statErr := f.Stat()
		if err := errors.Join(err, statErr); err != nil || len(wereOpen) != wantOpen || st.Mode() != 0o600 {
			t.Errorf("%s in a directory with the mode %o: %v, %v, %v", name, dirMode, wereOpen, st.Mode(), err)
		}
	}
	byDescriptor := fmt.Sprint("/proc/self/fd/", f.Fd())
	expect(f.Name(), 0o700, 0)
	expect(f.Name(), 0o711, 1)
	expect(byDescriptor, 0o711, 1)
	if err := os.Remove(f.Name()); err != nil {
		t.Fatal(err)
	}
	expect(byDescriptor, 0o711, 0)
}
