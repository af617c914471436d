// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"scoutfs/host/mountpoint"
)

// The directory of a daemon that lives stays even if its mount cannot be seen here;
// the one of a dead daemon goes.
func TestClearDead(t *testing.T) {
	dir := t.TempDir()
	living, err := makeStatusDir(filepath.Join(dir, "living"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "dead"), 0o755); err != nil {
		t.Fatal(err)
	}
	mountpoint.ClearDead(dir)
	if _, err := os.Stat(living.path); err != nil {
		t.Errorf("the directory of a living daemon: %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, "dead")); err == nil {
		t.Error("the directory of a dead daemon stays")
	}
	living.remove()
	if _, err := os.Stat(living.path); err == nil {
		t.Error("a removed directory stays")
	}
}

// Daemons get their directories even if other daemons clear the parent at the same time.
func TestMakeStatusDirWhileCleared(t *testing.T) {
	dir := t.TempDir()
	stop := make(chan struct{})
	var clearing sync.WaitGroup
	clearing.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				mountpoint.ClearDead(dir)
			}
		}
	})
	for range 200 {
		d, err := makeStatusDir(filepath.Join(dir, "id"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(d.path); err != nil {
			t.Error(err)
		}
		d.remove()
	}
	close(stop)
	clearing.Wait()
}
