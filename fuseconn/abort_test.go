// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/fuseconn"
)

// An aborted mount returns errors to waiting and to later requests, and stays
// in place. Abort does not touch a mount with another number.
func TestAbort(t *testing.T) { overBoth(t, testAbort) }

func testAbort(t *testing.T, over fuseconn.Transport) {
	fs := &oneFile{block: make(chan struct{}), waiting: make(chan struct{}, 1), deaf: true}
	dir, _, served := mount(t, fs, over)
	id, err := fuseconn.MountID(dir)
	if errors.Is(err, unix.EOPNOTSUPP) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	read := make(chan error, 1)
	go func() { read <- readSome(filepath.Join(dir, "f")) }()
	<-fs.waiting
	if err := fuseconn.Abort(dir, id+1); err == nil {
		t.Error("a mount with another number was aborted")
	}
	if _, err := os.Stat(filepath.Join(dir, "f")); err != nil {
		t.Errorf("the mount was hurt: %v", err)
	}
	if err := fuseconn.Abort(dir, id); err != nil {
		t.Fatal(err)
	}
	if err := <-read; err == nil {
		t.Error("a read survived")
	}
	close(fs.block)
	select {
	case <-served:
	case <-time.After(20 * time.Second):
		t.Fatal("Serve does not end")
	}
	if _, err := os.Stat(filepath.Join(dir, "g")); !errors.Is(err, unix.ENOTCONN) && !errors.Is(err, unix.ECONNABORTED) {
		t.Errorf("the aborted mount answers %v", err)
	}
	if !fuseconn.IsMounted(dir) {
		t.Error("the mount is gone")
	}
	if err := fuseconn.Abort(dir, id); err != nil {
		t.Errorf("again: %v", err)
	}
}
