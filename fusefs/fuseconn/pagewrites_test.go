// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"encoding/binary"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/tests/rig/testenv"
)

// cachedFile is oneFile with pages that the kernel caches.
type cachedFile struct{ oneFile }

func (*cachedFile) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.OK }

// slowWriter holds WRITEs up.
type slowWriter struct {
	fuseconn.Handler
	begun   chan struct{}
	let     chan struct{}
	written atomic.Bool
}

func (s *slowWriter) HandleRequest(in, out [][]byte) (int, fuse.Status) {
	const opWrite = 16
	isWrite := binary.LittleEndian.Uint32(in[0][4:]) == opWrite
	if isWrite {
		s.begun <- struct{}{}
		<-s.let
	}
	n, status := s.Handler.HandleRequest(in, out)
	if isWrite {
		s.written.Store(true)
	}
	return n, status
}

// Pages that the kernel writes back are with the handler when SyncPages returns. Kernels that have
// io_uring wait by themselves, so only /dev/fuse is tested.
func TestSyncPages(t *testing.T) {
	testenv.NeedFUSE(t)
	defer fuseconn.SetOwnPagesMinor(fuseconn.SetOwnPagesMinor(1000)) // as if this kernel were an old one
	fs := &cachedFile{}
	fs.data = make([]byte, 4096)
	s := &slowWriter{begun: make(chan struct{}, 1), let: make(chan struct{})}
	dir, c, served := mountAs(t, &fs.oneFile, fuseconn.DeviceTransport, func(o *fuse.MountOptions) fuseconn.Handler {
		s.Handler = fuse.NewProtocolServer(fs, o)
		return s
	})
	fd, err := unix.Open(filepath.Join(dir, "f"), unix.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	mem, err := unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	c.SyncPages([]uint64{2}) // nothing to wait for
	zero, err := unix.Open("/dev/zero", unix.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := unix.Read(zero, mem[:1]); err != nil { // a store by the kernel: the runtime must not wait for a page
		t.Error(err)
	}
	unix.Close(zero)
	if err := unix.SyncFileRange(fd, 0, 4096, unix.SYNC_FILE_RANGE_WRITE); err != nil {
		t.Fatal(err)
	}
	<-s.begun
	synced := make(chan bool, 1)
	go func() {
		c.SyncPages([]uint64{2})
		synced <- s.written.Load()
	}()
	time.Sleep(50 * time.Millisecond) // time to return too early
	close(s.let)
	if !<-synced {
		t.Error("SyncPages returned before a page was written")
	}
	if err := unix.Munmap(mem); err != nil {
		t.Error(err)
	}
	unix.Close(fd)
	if err := c.Unmount(false, false); err != nil {
		t.Error(err)
	}
	<-served
}
