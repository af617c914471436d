// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"encoding/binary"
	"errors"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/mountpoint"
	"scoutfs/tests/rig/testenv"
)

// committer commits only for a bell, as a handler on an old kernel does.
type committer struct {
	fuseconn.Handler
	changes   atomic.Int64
	committed atomic.Int64
	failure   atomic.Int32
}

func (c *committer) HandleRequest(in, out [][]byte) (int, fuse.Status) {
	if !fuseconn.IsRing(binary.LittleEndian.Uint64(in[0][8:])) {
		return c.Handler.HandleRequest(in, out)
	}
	c.committed.Store(c.changes.Load())
	binary.LittleEndian.PutUint32(out[0][4:], uint32(-c.failure.Load()))
	return 16, fuse.OK
}

// Each syncfs returns after a commit that has begun after the call, also beside other calls, and
// gets the error of that commit.
func TestBell(t *testing.T) {
	testenv.NeedFUSE(t)
	defer fuseconn.UseBell()()
	dir := t.TempDir()
	c, err := fuseconn.Mount(dir, fuseconn.Options{Source: "/bell", Syncs: true, Transport: fuseconn.DeviceTransport})
	if errors.Is(err, fuseconn.ErrNoSyncs) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	fs := &oneFile{RawFileSystem: fuse.NewDefaultRawFileSystem()}
	h := &committer{Handler: fuse.NewProtocolServer(&listable{fs}, &fuse.MountOptions{MaxWrite: fuseconn.MaxWrite})}
	served := make(chan error, 1)
	go func() { served <- c.Serve(h) }()
	defer c.EndSyncs()
	endByForce(t, dir)

	syncfs := func() error { return exec.Command("sync", "-f", dir).Run() }
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for range 25 {
				change := h.changes.Add(1)
				if err := syncfs(); err != nil || h.committed.Load() < change {
					t.Errorf("syncfs after change %d has committed %d: %v", change, h.committed.Load(), err)
				}
			}
		})
	}
	callers.Wait()
	h.failure.Store(int32(fuse.EIO))
	if syncfs() == nil {
		t.Error("syncfs has succeeded although the commit has failed")
	}
	h.failure.Store(0)
	if err := errors.Join(mountpoint.Unmount(dir, false, false), <-served); err != nil {
		t.Error(err)
	}
}

// listable lets programs open the root.
type listable struct{ *oneFile }

func (*listable) OpenDir(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.OK }
