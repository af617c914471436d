// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/volume"
)

// Another mount can create a name between this kernel's LOOKUP and its CREATE. The kernel takes
// each file in a reply to CREATE for a new one: it checks no permission and does not truncate. So
// the reply is ESTALE, after which the kernel looks the name up again and opens what it finds.
//
// The kernel repeats a call only once. If the name was removed and created again meanwhile, the
// daemon opens the file and does the kernel's work.

// maxCreateAttempts bounds how often a name may come and go during one CREATE.
const maxCreateAttempts = 1000

var errNotRegular = errors.New("only the kernel can follow a link, or open a device or a fifo")

// Create makes and opens a file.
func (f *FS) Create(cancel <-chan struct{}, in *fuse.CreateIn, n string, out *fuse.CreateOut) fuse.Status {
	c := f.caller(&in.InHeader, cancel)
	c.Umask = in.Umask
	if err := f.checkDelegations(c.PID); err != nil {
		return f.errno(err)
	}
	names, isRetry := f.names.Begin(Ino(in.NodeId)), f.retries.end(&in.InHeader, n)
	for range maxCreateAttempts {
		a, err := f.vol.Create(&c, Ino(in.NodeId), name(n), in.Mode)
		switch {
		case err == nil:
			err = f.enteredAndOpened(&c, &a, in.Flags, true, &out.OpenOut)
		case err != syscall.EEXIST || in.Flags&syscall.O_EXCL != 0:
		case !isRetry:
			f.retries.begin(&in.InHeader, n)
			err = syscall.ESTALE
		default:
			a, err = f.openExisting(&c, in, n, &out.OpenOut)
			if err == errNotRegular {
				err = syscall.ESTALE
			} else if err == syscall.ENOENT || errors.Is(err, syscall.ESTALE) {
				continue // the name was removed again, or the file is deleted already
			}
			return f.oldEntry(names, &a, err, &out.EntryOut)
		}
		return f.entry(names, &a, err, &out.EntryOut)
	}
	return fuse.Status(syscall.ESTALE)
}

// openExisting opens the file that a repeated CREATE has met. It takes the reference for the reply
// last: the other steps wait for the write lock, and a revocation in their way would wait for a
// reply that has a reference.
func (f *FS) openExisting(c *volume.Caller, in *fuse.CreateIn, n string, out *fuse.OpenOut) (volume.Attr, error) {
	dir := Ino(in.NodeId)
	a, err := f.vol.Lookup(c, dir, n)
	if err != nil {
		return a, err
	}
	ino := a.Ino
	f.vol.Forget(ino, 1)
	if err := f.checkOpen(*c, dir, &a, in.Flags); err != nil {
		return a, err
	}
	if writable(in.Flags) {
		if err := f.vol.OpenForWriting(c, ino, false); err != nil {
			return a, err
		}
		defer f.vol.CloseWritable(ino)
	}
	if in.Flags&syscall.O_TRUNC != 0 {
		set := volume.SetAttr{Valid: volume.SetSize | volume.SetMtime | volume.SetMtimeNow}
		if !c.Has(volume.CapFsetid) {
			set.Valid |= volume.SetKillPriv
		}
		if _, err := f.vol.Setattr(c, ino, &set); err != nil {
			return a, err
		}
	}
	if a, err = f.vol.Lookup(c, dir, n); err != nil {
		return a, err
	}
	if a.Ino != ino {
		f.vol.Forget(a.Ino, 1)
		return a, syscall.ENOENT
	}
	if f.kernel != nil {
		// The kernel never ignores the size in this reply, and may know the file by another name.
		f.kernel.InvalidateInode(ino, true)
	}
	err = f.enteredAndOpened(c, &a, in.Flags, false, out)
	return a, err
}

// checkOpen makes the checks of open(O_CREAT) for a file that exists.
func (f *FS) checkOpen(c volume.Caller, dir format.Ino, a *volume.Attr, flags uint32) error {
	switch a.Mode & syscall.S_IFMT {
	case syscall.S_IFREG:
	case syscall.S_IFDIR:
		return syscall.EISDIR
	default:
		return errNotRegular
	}
	parent, err := f.vol.Getattr(&c, dir)
	if err != nil {
		return err
	}
	if isProtected(c.UID, &parent, a, protectedRegular()) {
		return syscall.EACCES
	}
	if f.idmapped(&c) { // the request has the caller's own ids as the mount maps them, but /proc has not
		c.Member = nil
	}
	return f.vol.Access(&c, a.Ino, neededToOpen(flags))
}

// protectedRegular is the sysctl fs.protected_regular, or its strictest value if it cannot be read.
func protectedRegular() int {
	b, _ := os.ReadFile("/proc/sys/fs/protected_regular")
	level, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return 2
	}
	return level
}

// isProtected reports whether a level of fs.protected_regular keeps a user from opening the file
// of another user in a sticky directory with O_CREAT.
func isProtected(uid uint32, dir, file *volume.Attr, level int) bool {
	if dir.Mode&syscall.S_ISVTX == 0 || file.UID == uid || file.UID == dir.UID {
		return false
	}
	return level >= 1 && dir.Mode&syscall.S_IWOTH != 0 || level >= 2 && dir.Mode&syscall.S_IWGRP != 0
}

// retries are the calls of open that the kernel repeats after ESTALE. A repetition may look the
// name up several times, and ends with OPEN or CREATE. If the kernel refuses it, its entry stays,
// and the daemon does the checks of the thread's next CREATE of that name.
type retries struct {
	any   atomic.Bool // calls is not empty
	mu    sync.Mutex
	calls map[retry]retry // keyed by [retry.key]; guarded by mu
}

type retry struct {
	thread uint32
	dir    uint64
	name   string
}

// key is the thread, which makes one call at a time. All threads of other PID namespaces are 0.
func (r retry) key() retry {
	if r.thread == 0 {
		return r
	}
	return retry{thread: r.thread}
}

// maxRetries bounds the entries that stay.
const maxRetries = 4096

func (r *retries) begin(h *fuse.InHeader, n string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calls == nil || len(r.calls) >= maxRetries {
		r.calls = make(map[retry]retry)
	}
	call := retry{h.Pid, h.NodeId, name(n)}
	r.calls[call.key()] = call
	r.any.Store(true)
}

// end forgets the call of a thread that opens a file, and reports whether a CREATE of n repeats it.
func (r *retries) end(h *fuse.InHeader, n string) bool {
	if !r.any.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	call := retry{h.Pid, h.NodeId, n}
	found := r.calls[call.key()] == call
	delete(r.calls, call.key())
	r.any.Store(len(r.calls) > 0)
	return found
}
