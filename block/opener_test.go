// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block_test

import (
	"os"
	"path/filepath"
	"testing"

	"scoutfs/block"
)

func TestAnotherOpenerIsSeen(t *testing.T) {
	other, err := os.Create(filepath.Join(t.TempDir(), "device"))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := other.Truncate(1 << 20); err != nil {
		t.Fatal(err)
	}
	f, err := block.Open(other.Name(), block.OpenOptions{NoRing: true})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.IsOnlyOpener() {
		t.Error("the file counts as not open elsewhere")
	}
}
