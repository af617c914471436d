// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"context"
	"runtime"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/host/procfs"
	"scoutfs/internal/kernel/callers"
	"scoutfs/internal/kernel/coherence"
)

// connection implements [coherence.Conn] with the methods of [fuseconn.Conn].
type connection Cache

func (k *connection) IsAttached() bool    { return k.conn.Load() != nil }
func (k *connection) IncEpoch() bool      { return (*Cache)(k).incEpoch() }
func (k *connection) DropsBypassed() bool { return !(*Cache)(k).IsOlder(bypassMinor) }

func (k *connection) KeepsDropped() bool { return (*Cache)(k).IsOlder(relookupMinor) }

func (k *connection) InvalInode(ino format.Ino, off, n int64) (known bool) {
	c := k.conn.Load()
	if c == nil {
		return false
	}
	known, err := c.InvalInode(k.nodeID(ino), off, n)
	if err != nil {
		k.log.Debug("kernel cache: cannot invalidate an inode", "ino", uint64(ino), "err", err)
	}
	return known
}

func (k *connection) Grow(ino format.Ino, size uint64) {
	if c := k.conn.Load(); c != nil {
		k.logSizeError(ino, c.Grow(k.nodeID(ino), int64(size)))
	}
}

func (k *connection) logSizeError(ino format.Ino, err error) {
	if err != nil {
		k.log.Debug("kernel cache: cannot update the size of an inode", "ino", uint64(ino), "err", err)
	}
}

func (k *connection) ReadWritten(thread int32, ino format.Ino, off int64, buf []byte) bool {
	c := k.conn.Load()
	if c == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), coherence.MaxSourceWait)
	defer cancel()
	return k.copier.ReadWritten(ctx, callers.Write{Thread: thread, Dev: c.Dev(), Ino: uint64(ino), Off: off}, buf)
}

func (k *connection) Reopen(thread int32, ino format.Ino) (coherence.File, bool) {
	c := k.conn.Load()
	if c == nil {
		return nil, false
	}
	fd, ok := procfs.ReopenFile(thread, c.Dev(), uint64(ino))
	if !ok {
		return nil, false
	}
	return openFile{k, ino, fd}, true
}

// openFile implements [coherence.File].
type openFile struct {
	k   *connection
	ino format.Ino
	fd  int
}

func (f openFile) CachedSize() (uint64, error) { return procfs.CachedSize(f.fd) }
func (f openFile) Refresh()                    { f.k.logSizeError(f.ino, f.k.conn.Load().Refresh(f.fd)) }
func (f openFile) Close()                      { unix.Close(f.fd) }

func (f openFile) Dup() (coherence.File, error) {
	fd, err := unix.FcntlInt(uintptr(f.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return openFile{f.k, f.ino, fd}, nil
}

func (f openFile) RefreshLocked(locked func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := int32(unix.Gettid())
	f.k.refreshing.Store(thread, locked)
	defer f.k.refreshing.Delete(thread)
	f.k.conn.Load().RefreshLocked(f.fd)
}

// noteGetattr tells a thread in RefreshLocked that the kernel has sent its request.
func (k *Cache) noteGetattr(thread int32) {
	if locked, ok := k.refreshing.Load(thread); ok {
		locked.(func())()
	}
}
