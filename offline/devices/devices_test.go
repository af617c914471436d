// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/client/rundir"
)

func twoFiles(t *testing.T) (meta, data string) {
	t.Helper()
	dir := t.TempDir()
	meta, data = filepath.Join(dir, "meta"), filepath.Join(dir, "data")
	for _, path := range []string{meta, data} {
		if err := os.WriteFile(path, make([]byte, 64<<10), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return meta, data
}

// A check holds both devices until it closes them. One that is refused holds none.
func TestOpenUnused(t *testing.T) { synctest.Test(t, testOpenUnused) }

func testOpenUnused(t *testing.T) {
	metaPath, dataPath := twoFiles(t)
	otherPath, _ := twoFiles(t)
	meta, data, err := OpenUnused(metaPath, dataPath)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	meta.Close()
	_, _, err = OpenUnused(metaPath, dataPath)
	if !errors.Is(err, syscall.EBUSY) || !strings.Contains(err.Error(), dataPath) {
		t.Errorf("beside another check: %v", err)
	}
	meta, other, err := OpenUnused(metaPath, otherPath)
	if err != nil {
		t.Fatalf("after a refusal: %v", err)
	}
	meta.Close()
	other.Close()
}

func TestBusyDeviceNamesItsMount(t *testing.T) {
	meta, data := twoFiles(t)
	runDir := rundir.Dir(t.TempDir())
	lock := func([]*block.File) error { return block.ErrBusy }
	if err := WithAlone(runDir, lock, meta, data); err != block.ErrBusy {
		t.Errorf("without a mount: %v", err)
	}
	if _, err := runDir.Add("f.1.r.2", data, "/mnt/a", mountstate.MountOptions{}); err != nil {
		t.Fatal(err)
	}
	err := WithAlone(runDir, lock, meta, data)
	if !errors.Is(err, syscall.EBUSY) ||
		!strings.HasPrefix(err.Error(), "'"+data+"' is in use: it is mounted on /mnt/a") {
		t.Errorf("with a mount: %v", err)
	}
}
