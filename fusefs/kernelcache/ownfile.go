// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/volume/coherence"
)

// ownConn makes the system calls that must not run during an upgrade.
type ownConn interface {
	// Dev returns the device number of the mount as MAJOR:MINOR.
	Dev() string
	Refresh(fd int) error
	RefreshLocked(fd int)
	LookUp(dir int, name string) (unix.Statx_t, error)
	Rename(oldDir int, oldName string, newDir int, newName string) error
}

// ownFile implements [coherence.File].
type ownFile struct {
	conn     ownConn
	fd       int
	borrowed bool // it was opened through a thread, whose mount may show other owners
	holds    atomic.Int32
}

func cachedStat(fd int) (st unix.Statx_t, err error) {
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS, &st)
	return st, err
}

func inodeOf(st *unix.Statx_t) coherence.Inode {
	return coherence.Inode{
		Size: st.Size, Regular: st.Mode&unix.S_IFMT == unix.S_IFREG,
		Access: coherence.Access{Mode: uint32(st.Mode), UID: st.Uid, GID: st.Gid},
	}
}

// Cached implements [coherence.File].
func (f *ownFile) Cached() (coherence.Inode, error) {
	st, err := cachedStat(f.fd)
	in := inodeOf(&st)
	if f.borrowed {
		in.Access = coherence.Access{}
	}
	return in, err
}

// Stat implements [coherence.File].
func (f *ownFile) Stat(answer func(coherence.Inode) (coherence.Inode, bool)) {
	defer begin(&call{fd: f.fd, answer: answer})()
	_ = f.conn.Refresh(f.fd) // the caller looks at the copy
}

// StatLocked implements [coherence.File].
func (f *ownFile) StatLocked(passed func()) {
	c := &call{locked: sync.OnceFunc(passed)}
	defer c.locked()
	defer begin(c)()
	f.conn.RefreshLocked(f.fd)
}

// OwnRemovexattr answers the REMOVEXATTR of [ownFile.StatLocked], and no other.
func OwnRemovexattr(thread uint32) (status fuse.Status, answered bool) {
	c := callOf(thread)
	if c == nil || c.locked == nil {
		return fuse.OK, false
	}
	c.locked()
	return fuse.ENOTSUP, true
}

// Hold implements [coherence.File].
func (f *ownFile) Hold() { f.holds.Add(1) }

// Close implements [coherence.File].
func (f *ownFile) Close() {
	if f.holds.Add(-1) < 0 {
		unix.Close(f.fd)
	}
}

// call is a system call of this process that sends GETATTR. It has answer, move or locked,
// unless it is lookingUp.
type call struct {
	fd     int
	answer func(coherence.Inode) (coherence.Inode, bool)
	move   *Move
	locked func()
}

// asksVolume reports whether the volume answers the requests of a call.
func (c *call) asksVolume() bool { return c == lookingUp || c.move != nil || c.locked != nil }

// calls are those that are under way. A request names its thread, and no mount shares one.
var calls struct {
	n        atomic.Int32 // the number of calls; while it is 0, requests need no lookup
	byThread sync.Map
}

// begin makes the requests of this goroutine belong to c.
func begin(c *call) (end func()) {
	runtime.LockOSThread()
	thread := uint32(unix.Gettid())
	calls.byThread.Store(thread, c)
	calls.n.Add(1)
	return func() {
		calls.n.Add(-1)
		calls.byThread.Delete(thread)
		runtime.UnlockOSThread()
	}
}

func callOf(thread uint32) *call {
	if calls.n.Load() == 0 {
		return nil
	}
	found, _ := calls.byThread.Load(thread)
	c, _ := found.(*call)
	return c
}

// IsOwn reports whether a call of this package has sent a request. Its LOOKUP must get ESTALE: the
// kernel sends one for an inode of which it has no copy. The calls that the volume answers do not
// count.
func IsOwn(thread uint32) bool {
	c := callOf(thread)
	return c != nil && !c.asksVolume()
}

// OwnGetattr answers a GETATTR, unless that is the volume's job. The kernel ignores the reply if
// the copy changes after the request, so the reply never undoes a change.
func OwnGetattr(thread uint32, out *fuse.AttrOut) (status fuse.Status, answered bool) {
	c := callOf(thread)
	if c == nil || c.asksVolume() {
		return fuse.OK, false
	}
	st, err := cachedStat(c.fd)
	if err != nil {
		return fuse.EIO, true
	}
	in, ok := c.answer(inodeOf(&st))
	if !ok {
		return fuse.EIO, true
	}
	*out = fuse.AttrOut{Attr: fuse.Attr{
		Ino: st.Ino, Size: in.Size, Blocks: st.Blocks, Blksize: st.Blksize, Nlink: st.Nlink,
		Mode: in.Access.Mode, Owner: fuse.Owner{Uid: in.Access.UID, Gid: in.Access.GID},
		Atime: uint64(st.Atime.Sec), Atimensec: st.Atime.Nsec,
		Mtime: uint64(st.Mtime.Sec), Mtimensec: st.Mtime.Nsec,
		Ctime: uint64(st.Ctime.Sec), Ctimensec: st.Ctime.Nsec,
		Rdev: uint32(unix.Mkdev(st.Rdev_major, st.Rdev_minor)),
	}}
	return fuse.OK, true
}
