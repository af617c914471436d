// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/procfs"
	"scoutfs/volume/coherence"
)

// opener opens the inodes of one mount. It keeps no descriptor, which would make the mount busy.
type opener struct {
	dir    atomic.Pointer[string] // where the mount was last found
	warned sync.Once
}

var errUnreachable = errors.New("no path leads to the root of the mount")

// Open opens an inode by its handle. If the daemon cannot do that, it borrows a descriptor of
// thread. It fails if the kernel has no copy of the inode.
func (o *opener) Open(c ownConn, log *slog.Logger, ino format.Ino, node uint64, thread int32) (*ownFile, bool) {
	fd, err := o.openInode(c, ino, node)
	switch err {
	case nil:
		return &ownFile{conn: c, fd: fd}, true
	case unix.ESTALE:
		return nil, false
	case unix.EPERM, unix.ENOSYS:
		o.warned.Do(func() {
			log.Warn("the daemon may not open files by handle, so open files can show an old size or owner: "+
				"give it CAP_DAC_READ_SEARCH", "err", err)
		})
	}
	fd, ok := procfs.ReopenFile(thread, c.Dev(), uint64(ino))
	return &ownFile{conn: c, fd: fd, borrowed: true}, ok
}

func (o *opener) openInode(c ownConn, ino format.Ino, node uint64) (int, error) {
	fd, err := o.openRoot(c.Dev())
	if err != nil || ino == format.RootIno {
		return fd, err
	}
	return openByHandle(fd, node)
}

// openRoot sends no request.
func (o *opener) openRoot(dev string) (fd int, err error) {
	if dir := o.dir.Load(); dir != nil {
		if fd, ok := openRootAt(*dir, dev); ok {
			return fd, nil
		}
	}
	mounts, err := procfs.Current.Mounts()
	for _, m := range mounts {
		isTop := m.Root == "/" || m.Root == "/"+fuseconn.TopName
		if m.Dev != dev || !isTop || strings.Contains(m.Options, "idmapped") {
			continue
		}
		if fd, ok := openRootAt(m.Point, dev); ok {
			o.dir.Store(&m.Point)
			return fd, nil
		}
	}
	return -1, cmp.Or(err, errUnreachable)
}

func openRootAt(dir, dev string) (fd int, ok bool) {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, false
	}
	st, err := cachedStat(fd)
	if err != nil || st.Ino != uint64(format.RootIno) || deviceOf(&st) != dev {
		unix.Close(fd)
		return -1, false
	}
	return fd, true
}

// open_by_handle_at takes no descriptor with O_PATH for the mount, and a real one costs requests
// that an upgrade holds back. But it takes the working directory. So one thread has its own.
var openingThread = sync.OnceValue(func() chan<- func(error) {
	jobs := make(chan func(error))
	go func() {
		runtime.LockOSThread()
		err := unix.Unshare(unix.CLONE_FS)
		for job := range jobs {
			job(err)
		}
	}()
	return jobs
})

// openByHandle closes root.
func openByHandle(root int, node uint64) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), coherence.OwnCallWait.Duration)
	defer cancel()
	type result struct {
		fd  int
		err error
	}
	opened := make(chan result)
	job := func(err error) {
		fd := -1
		if err == nil {
			fd, err = openBelow(root, node)
		}
		unix.Close(root)
		select {
		case opened <- result{fd, err}:
		case <-ctx.Done():
			unix.Close(fd)
		}
	}
	select {
	case openingThread() <- job:
	case <-ctx.Done():
		unix.Close(root)
	}
	select {
	case r := <-opened:
		return r.fd, r.err
	case <-ctx.Done():
		coherence.OwnCallWait.Expire()
		return -1, unix.ETIMEDOUT
	}
}

// openBelow runs on the opening thread.
func openBelow(root int, node uint64) (int, error) {
	defer begin(&call{fd: root, answer: unchanged})() // answers the GETATTR of the permission check
	if err := unix.Fchdir(root); err != nil {
		return -1, err
	}
	defer func() { _ = unix.Chdir("/") }() // which root may always do
	const nodeAndGeneration = 0x81
	var handle [12]byte
	binary.NativeEndian.PutUint32(handle[0:], uint32(node>>32))
	binary.NativeEndian.PutUint32(handle[4:], uint32(node))
	const flags = unix.O_PATH | unix.O_CLOEXEC
	return unix.OpenByHandleAt(unix.AT_FDCWD, unix.NewFileHandle(nodeAndGeneration, handle[:]), flags)
}

func unchanged(in coherence.Inode) (coherence.Inode, bool) { return in, true }

func deviceOf(st *unix.Statx_t) string { return fmt.Sprint(st.Dev_major, ":", st.Dev_minor) }
