// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"path/filepath"
	"sync"
	"testing"

	"scoutfs/block/zerocopy"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/tests/rig/testenv"
)

// A queue with a pool stops growing, and the requests beyond its entries are served later.
func TestFullQueue(t *testing.T) {
	testenv.NeedFUSE(t)
	needRing(t)
	const entries, readers = 8, 40
	defer fuseconn.SetMaxEntries(fuseconn.SetMaxEntries(entries))
	fs := &oneFile{
		block: make(chan struct{}), waiting: make(chan struct{}, readers), deaf: true, lent: new(zerocopy.Requests),
	}
	dir, c, served := mount(t, fs, fuseconn.RingTransport)
	defer unmount(t, c, served, false)
	testenv.Await(t, "the mount is served", func() bool { return c.CanPause() == nil })
	if !fs.lent.IsOn() {
		t.Skip("this kernel has no zero copy for FUSE")
	}
	var wg sync.WaitGroup
	for range readers {
		wg.Go(func() {
			onFirstCPU(func() {
				if err := readSome(filepath.Join(dir, "f")); err != nil {
					t.Error(err)
				}
			})
		})
	}
	for range entries {
		<-fs.waiting
	}
	close(fs.block)
	wg.Wait()
	if n := c.MostEntries(); n != entries {
		t.Errorf("a queue has %d entries, want %d", n, entries)
	}
}
