// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package simtest gives the archiver simulated surroundings, for tests in the fake time of
// testing/synctest.
//
//	Site     the stores, which are found by their addresses, and all hosts
//	Host     a mount of a testvolume.Volume, its kernel, and a User that works by path
//	Process  an env.Env on a host; a Hook sees its calls, and can fail them, pause it or kill it
package simtest

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// Site is the stores and the hosts of a test.
type Site struct {
	// PieceSize is [env.Env.PieceSize] for later processes.
	PieceSize int64
	// Real has stores that later processes get in place of simulated ones, keyed by address.
	Real map[string]objects.Store

	t      testing.TB
	gauges sync.Map // has a *gauge for each gaugeKey

	mu     sync.Mutex
	stores map[string]*Store         // guarded by mu
	disks  map[string]env.FileSystem // keyed by directory; guarded by mu
	pids   int                       // guarded by mu

	instant time.Time     // the time of the last tick; guarded by mu
	ticks   time.Duration // what the ticks have added to that instant; guarded by mu
}

// tick makes clocks move on within one instant of fake time, as real ones do. Otherwise objects of
// the same instant would sort by the random part of their names.
func (s *Site) tick() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.ticks = max(s.ticks-now.Sub(s.instant), 0) + time.Microsecond
	s.instant = now
	return s.ticks
}

// NewSite returns a site without stores and hosts.
func NewSite(t testing.TB) *Site {
	// No process waits for its probes, and one that sleeps in a hook must finish before time stops.
	t.Cleanup(func() { time.Sleep(10 * time.Second) })
	return &Site{t: t, stores: make(map[string]*Store), disks: make(map[string]env.FileSystem)}
}

// Store returns the store at an address. Each address has one, which is empty at first.
func (s *Site) Store(address string) *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stores[address] == nil {
		s.stores[address] = newStore()
	}
	return s.stores[address]
}

// SetStore puts a store at an address, as the mount of another disk does.
func (s *Site) SetStore(address string, store *Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stores[address] = store
}

// SetFileSystem puts directories on a file system. At first each has a disk of its own.
func (s *Site) SetFileSystem(fs env.FileSystem, dirs ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, dir := range dirs {
		s.disks[dir] = fs
	}
}

func (s *Site) fileSystemOf(dir string) env.FileSystem {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.disks[dir], env.FileSystem{ID: dir})
}

// MountPoint is where each host has its volume.
const MountPoint = "/mnt"

// Host is a machine with one mount. The methods of its User are those of root, and fail the test if
// they meet an error.
type Host struct {
	User
	Name  string
	Mount *testvolume.Mount
	// HasLocalLocks stands for the mount option locks=local. Set it before the first process.
	HasLocalLocks bool

	site     *Site
	super    *format.Super
	meta     block.Device
	ctx      context.Context // the context of all programs on the host
	shutDown context.CancelFunc

	mu        sync.Mutex
	processes map[int]*Process             // guarded by mu
	locked    map[format.Ino]chan struct{} // closed when the kernel's lock is free again; guarded by mu
	dirs      map[format.Ino]bool          // directories that the kernel caches; guarded by mu
}

// Host mounts a volume on a new host. Its programs are killed when the test finishes.
func (s *Site) Host(name string, v *testvolume.Volume) *Host {
	s.t.Helper()
	h := &Host{
		Name: name, Mount: v.Mount(), site: s, super: v.Super, meta: v.Meta,
		processes: make(map[int]*Process),
		locked:    make(map[format.Ino]chan struct{}), dirs: make(map[format.Ino]bool),
	}
	h.User = User{host: h, t: s.t}
	h.ctx, h.shutDown = context.WithCancel(context.Background())
	s.t.Cleanup(h.shutDown)
	return h
}

// Crash kills the programs and the mount of a host. What the mount has not committed is lost.
func (h *Host) Crash() {
	h.shutDown()
	h.Mount.Kill()
}

// request is a system call that the mount serves.
type request struct {
	*volume.Volume
	host *Host
	c    *volume.Caller
	refs []format.Ino // which the kernel returns after the call
}

// syscall runs fn, which ctx interrupts, and returns a plain errno as the kernel does.
func (h *Host) syscall(ctx context.Context, c volume.Caller, fn func(r *request) error) error {
	c.Cancel = ctx.Done()
	err := h.Mount.Use(func(v *volume.Volume) error {
		r := &request{Volume: v, host: h, c: &c}
		defer func() {
			for _, ino := range r.refs {
				v.Forget(ino, 1)
			}
		}()
		return fn(r)
	})
	errno := syscall.EIO
	switch {
	case err == nil:
		return nil
	case err == testvolume.ErrNotMounted:
		return syscall.ENOTCONN
	case errors.As(err, &errno):
		return errno
	}
	return syscall.EIO
}

// pin finds an inode as open_by_handle_at does: one without a link only if the kernel has it.
func (r *request) pin(ino format.Ino) error {
	_, err := r.entry(r.Lookup(r.c, ino, "."))
	if bit := ino % format.LockGroup; err == syscall.ESTALE &&
		r.OpenMap(uint64(ino / format.LockGroup))[bit/64]>>(bit%64)&1 != 0 {
		_, err = r.Getattr(r.c, ino)
	}
	return err
}

// entry takes the reference that a lookup or a creation has added.
func (r *request) entry(a volume.Attr, err error) (volume.Attr, error) {
	if err == nil {
		r.refs = append(r.refs, a.Ino)
	}
	return a, err
}

// lock takes the kernel's lock of an inode. A write or a truncate holds it while it waits for data.
func (r *request) lock(ino format.Ino) (unlock func(), _ error) {
	h := r.host
	for {
		h.mu.Lock()
		busy := h.locked[ino]
		if busy == nil {
			h.locked[ino] = make(chan struct{})
		}
		h.mu.Unlock()
		if busy == nil {
			return func() {
				h.mu.Lock()
				defer h.mu.Unlock()
				close(h.locked[ino])
				delete(h.locked, ino)
			}, nil
		}
		select {
		case <-busy:
		case <-r.c.Cancel:
			return nil, syscall.EINTR
		}
	}
}

// open is pin for a call that goes through the kernel's inode, and so waits for its lock.
func (r *request) open(ino format.Ino) error {
	if err := r.pin(ino); err != nil {
		return err
	}
	unlock, err := r.lock(ino)
	if err == nil {
		unlock()
	}
	return err
}

// openDir is open for a directory. If another host has removed it, the kernel may still have it,
// and the error is then ENOENT instead of ESTALE.
func (r *request) openDir(dir format.Ino) error {
	err := r.open(dir)
	r.host.mu.Lock()
	defer r.host.mu.Unlock()
	if err == nil {
		r.host.dirs[dir] = true
	} else if err == syscall.ESTALE && r.host.dirs[dir] {
		return syscall.ENOENT
	}
	return err
}

func (r *request) lookup(dir format.Ino, name string) (volume.Attr, error) {
	if err := r.openDir(dir); err != nil {
		return volume.Attr{}, err
	}
	return r.entry(r.Lookup(r.c, dir, name))
}

// openName is open for the inode of a name.
func (r *request) openName(dir format.Ino, name string) (volume.Attr, error) {
	a, err := r.lookup(dir, name)
	if err != nil {
		return a, err
	}
	return a, r.open(a.Ino)
}

func (r *request) mknod(dir format.Ino, name string, mode, rdev uint32) (volume.Attr, error) {
	if err := r.openDir(dir); err != nil {
		return volume.Attr{}, err
	}
	if mode&syscall.S_IFMT == syscall.S_IFDIR {
		return r.entry(r.Mkdir(r.c, dir, name, mode&0o1777))
	}
	return r.entry(r.Mknod(r.c, dir, name, mode, rdev))
}

func (r *request) link(ino, dir format.Ino, name string) error {
	if err := r.open(ino); err != nil {
		return err
	}
	if err := r.openDir(dir); err != nil {
		return err
	}
	_, err := r.entry(r.Link(r.c, ino, dir, name))
	return err
}

func (r *request) rename(oldDir format.Ino, oldName string, newDir format.Ino, newName string, flags uint32) error {
	if _, err := r.openName(oldDir, oldName); err != nil {
		return err
	}
	if err := r.openDir(newDir); err != nil {
		return err
	}
	if flags&volume.RenameNoreplace == 0 {
		if _, err := r.openName(newDir, newName); err != nil && err != syscall.ENOENT {
			return err
		}
	}
	return r.Rename(r.c, oldDir, oldName, newDir, newName, flags)
}

func (r *request) remove(dir format.Ino, name string) error {
	a, err := r.openName(dir, name)
	if err != nil {
		return err
	}
	if a.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		return r.Unlink(r.c, dir, name)
	}
	if err := r.Rmdir(r.c, dir, name); err != nil {
		return err
	}
	r.host.mu.Lock()
	defer r.host.mu.Unlock()
	delete(r.host.dirs, a.Ino)
	return nil
}

func (r *request) setattr(ino format.Ino, s volume.SetAttr) error {
	if err := r.open(ino); err != nil {
		return err
	}
	_, err := r.Setattr(r.c, ino, &s)
	return err
}

func (r *request) write(ino format.Ino, b []byte, off int64, flags uint32) error {
	unlock, err := r.lock(ino)
	if err != nil {
		return err
	}
	defer unlock()
	for len(b) > 0 {
		n, _, err := r.Write(r.c, ino, off, b, flags)
		if err != nil {
			return err
		}
		b, off = b[n:], off+int64(n)
	}
	return nil
}

func (r *request) read(ino format.Ino, off, n int64) ([]byte, error) {
	b := make([]byte, n)
	done, err := r.Read(r.c, ino, off, b)
	return b[:done], err
}

func (r *request) getXattr(ino format.Ino, name string) ([]byte, error) {
	b := make([]byte, 512)
	n, err := r.Getxattr(r.c, ino, name, b)
	for err == syscall.ERANGE && len(b) < format.MaxXattrValue { // agents read the policy each second
		b = make([]byte, min(8*len(b), format.MaxXattrValue))
		n, err = r.Getxattr(r.c, ino, name, b)
	}
	if err != nil {
		return nil, err
	}
	return b[:n], nil
}
