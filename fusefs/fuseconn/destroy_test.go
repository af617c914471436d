// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"errors"
	"os"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/mountpoint"
	"scoutfs/tests/rig/testenv"
)

// DESTROY reaches a queue whose only entries are parked. The kernel then makes no token for the
// entry that comes next.
func TestUnmountBesideParkedEntries(t *testing.T) {
	testenv.NeedFUSE(t)
	needRing(t)
	dir := t.TempDir()
	c, err := fuseconn.Mount(dir, fuseconn.Options{Source: "/parked", Syncs: true, Transport: fuseconn.RingTransport})
	if errors.Is(err, fuseconn.ErrNoSyncs) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.EndSyncs()
	endByForce(t, dir)
	fs := &oneFile{RawFileSystem: fuse.NewDefaultRawFileSystem()}
	served := make(chan error, 1)
	go func() { served <- c.Serve(fuse.NewProtocolServer(fs, &fuse.MountOptions{MaxWrite: fuseconn.MaxWrite})) }()
	if _, err := os.Stat(dir + "/f"); err != nil {
		t.Fatal(err)
	}
	// One lookup of the anchor may outlast another, and would keep the mount busy behind parked
	// entries.
	testenv.Await(t, "all lookups have ended", func() bool { return c.CanPause() == nil && c.Busy() == 0 })

	arrive := c.ExpectEntries()
	testenv.Await(t, "all entries are parked", c.ParkAll)
	if err := mountpoint.Unmount(dir, false, false); err != nil {
		t.Fatal(err)
	}
	testenv.Await(t, "the kernel refuses tokens", func() bool { return c.SendToken() != nil })
	arrive()
	testenv.Await(t, "the connection ends", func() bool { return len(served) > 0 })
	if err := <-served; err != nil {
		t.Error(err)
	}
}
