// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
)

// An error of the disk is final until the catalogue is opened again, and a full disk is not.
func TestFailedChange(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog")
	for _, step := range []struct{ failure, next error }{{syscall.EIO, syscall.EIO}, {syscall.ENOSPC, nil}} {
		c, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Update(func(tx *Tx) { tx.note(step.failure) }); !errors.Is(err, step.failure) {
			t.Errorf("the change returns %v, want %v", err, step.failure)
		}
		if err := c.Update(func(*Tx) {}); !errors.Is(err, step.next) {
			t.Errorf("the change after %v returns %v, want %v", step.failure, err, step.next)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
