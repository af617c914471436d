// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/tests/rig/testenv"
)

// follower invalidates the file as soon as the kernel has the reply to a READ.
type follower struct {
	fuseconn.Handler
	conn atomic.Pointer[fuseconn.Conn]
	read atomic.Uint64 // the last READ
	t    *testing.T
	done chan struct{} // gets a value after each invalidation
}

func (f *follower) Follow(unique uint64) fuseconn.Replied {
	if f.read.CompareAndSwap(unique, 0) {
		return f
	}
	return nil
}

func (f *follower) Replied() {
	if _, err := f.conn.Load().InvalInode(2, -1, 0); err != nil {
		f.t.Error(err)
	}
	f.done <- struct{}{}
}

// shrunkFile is a file whose size the kernel overestimates.
type shrunkFile struct {
	oneFile
	f *follower
}

const thought, size = 10000, 5000

func (s *shrunkFile) Lookup(c <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	st := s.oneFile.Lookup(c, in, name, out)
	out.Size, out.AttrValid, out.EntryValid = thought, 1000, 0
	return st
}

func (s *shrunkFile) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.OK }

func (s *shrunkFile) Read(c <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	s.f.read.Store(in.Unique)
	return s.oneFile.Read(c, in, buf)
}

// TestFollow makes sure that the kernel has learned from a READ where the file ends when
// the handler is told: an invalidation after that does not make it forget.
func TestFollow(t *testing.T) { overBoth(t, testFollow) }

func testFollow(t *testing.T, over fuseconn.Transport) {
	f := &follower{t: t, done: make(chan struct{}, 1000)}
	fs := &shrunkFile{f: f}
	fs.data = make([]byte, size)
	dir, c, served := mountAs(t, &fs.oneFile, over, func(o *fuse.MountOptions) fuseconn.Handler {
		f.Handler = fuse.NewProtocolServer(fs, o)
		return f
	})
	f.conn.Store(c)
	for i := range 50 {
		fd, err := unix.Open(dir+"/f", unix.O_RDONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		n, err := unix.Pread(fd, make([]byte, thought), 0)
		unix.Close(fd)
		if n != size || err != nil {
			t.Errorf("read %d of a file of %d bytes returned %d %v", i, size, n, err)
		}
		<-f.done // else it would hit the next READ
	}
	if err := c.Unmount(false, false); err != nil {
		t.Error(err)
	}
	<-served
}

// replyCounter follows the reply to each GETATTR.
type replyCounter struct {
	fuseconn.Handler
	getattrs sync.Map // by identity
	open     atomic.Int32
	once     sync.Once
	probed   chan struct{} // closed by the first probe
}

func (r *replyCounter) HandleRequest(in, out [][]byte) (int, fuse.Status) {
	const opGetAttr = 3
	if unique := binary.LittleEndian.Uint64(in[0][8:]); binary.LittleEndian.Uint32(in[0][4:]) == opGetAttr {
		r.getattrs.Store(unique, true)
		r.open.Add(1)
		if fuseconn.IsProbe(unique) {
			r.once.Do(func() { close(r.probed) })
		}
	}
	return r.Handler.HandleRequest(in, out)
}

func (r *replyCounter) Follow(unique uint64) fuseconn.Replied {
	if _, ok := r.getattrs.LoadAndDelete(unique); ok {
		return r
	}
	return nil
}

func (r *replyCounter) Replied() { r.open.Add(-1) }

// A handler may keep a lock until it is told of the reply. So it is also told after a probe.
func TestProbeIsFollowed(t *testing.T) {
	testenv.NeedFUSE(t)
	needRing(t)
	fs, r := new(oneFile), &replyCounter{probed: make(chan struct{})}
	dir, c, served := mountAs(t, fs, fuseconn.RingTransport, func(o *fuse.MountOptions) fuseconn.Handler {
		r.Handler = fuse.NewProtocolServer(fs, o)
		return r
	})
	<-r.probed
	for c.CanPause() != nil { // until the lookup of the anchor has ended
		time.Sleep(time.Millisecond)
	}
	if err := unix.Stat(dir, new(unix.Stat_t)); err != nil {
		t.Error(err)
	}
	if err := c.Unmount(false, false); err != nil {
		t.Error(err)
	}
	<-served
	if n := r.open.Load(); n != 0 {
		t.Errorf("the handler still waits for %d replies", n)
	}
}
