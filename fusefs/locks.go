// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"math"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/cluster/filelock"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/jobs"
	"scoutfs/host/procfs"
)

// deferAfter is how long a request about a file lock keeps its loop. That suffices for an answer of
// the leader. Afterwards the request is deferred, which costs more and needs no thread.
const deferAfter = 5 * time.Millisecond

// lockCalls are the deferred requests about file locks.
type lockCalls struct {
	n  atomic.Int32 // length of m
	mu sync.Mutex
	m  map[uint64]*filelock.Call // keyed by the id of the request; guarded by mu
}

func (l *lockCalls) get(unique uint64) *filelock.Call {
	if l.n.Load() == 0 {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.m[unique]
}

// take removes the call of a request that is handled again. It returns nil for a new request.
func (l *lockCalls) take(unique uint64) *filelock.Call {
	call := l.get(unique)
	if call != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.m, unique)
		l.n.Store(int32(len(l.m)))
	}
	return call
}

// endsSoon reports whether a call has its result within deferAfter. Most have it at once, and
// starting a timer would wake another thread.
func endsSoon(call *filelock.Call) bool {
	select {
	case <-call.Done():
		return true
	default:
	}
	select {
	case <-call.Done():
		return true
	case <-time.After(deferAfter):
		return false
	}
}

// await returns the result of a call. If that takes long it defers the request, and the status
// does not count.
func (l *lockCalls) await(cancel <-chan struct{}, unique uint64, call *filelock.Call) (filelock.Lock, fuse.Status) {
	if endsSoon(call) {
		obstacle, err := call.Result()
		return obstacle, fuse.ToStatus(err)
	}
	select {
	case <-cancel:
		call.Interrupt()
	default:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.m == nil {
		l.m = make(map[uint64]*filelock.Call)
	}
	l.m[unique] = call
	l.n.Store(int32(len(l.m)))
	return filelock.Lock{}, fuse.EAGAIN
}

// Deferred implements [fuseconn.Deferrer].
func (h handler) Deferred(unique uint64) fuseconn.Wait {
	if call := h.fs.lockCalls.get(unique); call != nil {
		return call
	}
	return h.Files.Deferred(unique)
}

// lockRequest converts a request of the kernel.
func (f *FS) lockRequest(in *fuse.LkIn) filelock.Request {
	r := filelock.Request{Handle: in.Fh, Lock: filelock.Lock{
		Ino: Ino(in.NodeId), Owner: filelock.Owner{ID: in.Owner},
		Range: filelock.Range{Start: in.Lk.Start, End: in.Lk.End}, PID: in.Lk.Pid,
	}}
	if in.LkFlags&fuse.LK_FLOCK != 0 {
		r.Owner = filelock.Owner{ID: in.Fh, Flock: true}
	}
	switch in.Lk.Typ {
	case syscall.F_RDLCK:
		r.Mode = filelock.Shared
	case syscall.F_WRLCK:
		r.Mode = filelock.Exclusive
	default:
		return r
	}
	r.UID = f.lockUser(in)
	return r
}

// locker says for which user the locks count that a thread takes through an open file.
type locker struct {
	handle       uint64
	thread, user uint32
}

// lockUser returns the user whose share a lock takes. It remembers the answer, because asking the
// kernel takes longer than the rest of the request.
func (f *FS) lockUser(in *fuse.LkIn) uint32 {
	slot := &f.lockers[(in.Fh>>32)%uint64(len(f.lockers))]
	if l := slot.Load(); l != nil && l.handle == in.Fh && l.thread == in.Pid {
		return l.user
	}
	c := f.caller(&in.InHeader, nil)
	identify(&c)
	user := procfs.AccountUser(c.PID, c.UID)
	slot.Store(&locker{in.Fh, in.Pid, user})
	return user
}

// GetLk is F_GETLK and F_OFD_GETLK.
func (f *FS) GetLk(cancel <-chan struct{}, in *fuse.LkIn, out *fuse.LkOut) fuse.Status {
	if f.opts.FileLocks == nil {
		return fuse.ENOSYS
	}
	call := f.lockCalls.take(in.Unique)
	if call == nil {
		call = f.opts.FileLocks.Test(f.lockRequest(in))
	}
	l, status := f.lockCalls.await(cancel, in.Unique, call)
	kinds := [...]uint32{
		filelock.Unlocked: syscall.F_UNLCK, filelock.Shared: syscall.F_RDLCK, filelock.Exclusive: syscall.F_WRLCK,
	}
	out.Lk = fuse.FileLock{Start: l.Start, End: l.End, Typ: kinds[l.Mode], Pid: l.PID}
	return status
}

// SetLk is F_SETLK, F_OFD_SETLK, and flock with LOCK_NB.
func (f *FS) SetLk(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return f.setLock(cancel, in, false)
}

// SetLkw is the form of SetLk that waits.
func (f *FS) SetLkw(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	if f.opts.ZeroCopy.IsOn() && f.waits != nil {
		return f.setLockWithinShare(cancel, in)
	}
	return f.setLock(cancel, in, true)
}

func (f *FS) setLock(cancel <-chan struct{}, in *fuse.LkIn, wait bool) fuse.Status {
	if f.opts.FileLocks == nil {
		return fuse.ENOSYS
	}
	start := func(deadlock bool) *filelock.Call {
		r := f.lockRequest(in)
		r.Wait, r.Deadlock = wait, deadlock && !r.Flock
		return f.opts.FileLocks.Set(r)
	}
	call := f.lockCalls.take(in.Unique)
	if call == nil {
		call = start(true)
	}
	_, status := f.lockCalls.await(cancel, in.Unique, call)
	if status == fuse.Status(syscall.EDEADLK) && waitsForOpenFile(int32(in.Pid)) {
		_, status = f.lockCalls.await(cancel, in.Unique, start(false))
	}
	if status.Ok() {
		f.noteLock(in)
	}
	if status.Ok() && in.Lk.Typ != syscall.F_UNLCK && f.inodes != nil {
		// Some calls go by the kernel's copy without asking, and must see what the last holder did.
		// The lock is granted in any case: the next call on the file meets the same error.
		_ = f.confirm(f.caller(&in.InHeader, cancel), Ino(in.NodeId), &asForStat)
		f.inodes.AwaitStats(Ino(in.NodeId))
	}
	return status
}

// noteLock notes that a job has a lock, until it unlocks the whole file or closes it.
func (f *FS) noteLock(in *fuse.LkIn) {
	hold := jobs.Hold{Handle: in.Fh, IsLock: true}
	isWholeFile := in.Lk.Start == 0 && in.Lk.End == math.MaxInt64
	if in.Lk.Typ != syscall.F_UNLCK {
		f.vol.Jobs().Hold(int32(in.Pid), hold)
	} else if isWholeFile {
		f.vol.Jobs().Release(hold)
	}
}

// waitsForOpenFile reports whether a thread is in F_OFD_SETLKW, which FUSE does not tell from
// F_SETLKW. Such a call never fails with EDEADLK, since another thread may release the lock.
func waitsForOpenFile(thread int32) bool {
	call, err := sleepingCall(thread)
	return err == nil && uint32(call.Args[1]) == unix.F_OFD_SETLKW
}

// sleepingCall returns the system call of a thread that has sent a request and will wait for it.
func sleepingCall(thread int32) (call procfs.SystemCall, err error) {
	for range 1000 {
		if call, err = procfs.CurrentCall(thread); err != syscall.ESRCH {
			break
		}
		time.Sleep(time.Millisecond) // the thread has not gone to sleep yet
	}
	return call, err
}

// Flush releases the locks of a process that closes a descriptor. The kernel has no other way to
// report that. On most mounts a close promises no durability, so without file locks the answer
// makes the kernel ask no more.
func (f *FS) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	if isMappable(uint32(in.Fh)) {
		f.vol.ReturnBlocks(Ino(in.NodeId)) // RELEASE follows only after the close has returned
	}
	if f.opts.FileLocks != nil {
		f.unlockAtClose(cancel, in)
	} else if !f.hearsOfCloses() {
		return fuse.ENOSYS
	}
	return f.errno(f.commitAtClose(in))
}

func (f *FS) unlockAtClose(cancel <-chan struct{}, in *fuse.FlushIn) {
	if f.lockCalls.take(in.Unique) != nil {
		return
	}
	call := f.opts.FileLocks.Closed(Ino(in.NodeId), in.Fh, filelock.Owner{ID: in.LockOwner}, func(pid uint32) bool {
		return unix.Tgkill(int(pid), int(in.Pid), 0) != unix.ESRCH // signal 0 only looks the thread up
	})
	if call != nil {
		f.lockCalls.await(cancel, in.Unique, call)
	}
}
