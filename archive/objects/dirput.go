// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	chunkSize = 1 << 20   // one read or write of a file
	syncSize  = 256 << 20 // bytes between two flushes, so that no flush takes minutes
	tmpDir    = ".tmp"    // objects that are not whole yet
	sweepTime = time.Hour // between two searches for leftovers; and the age of those of other hosts
)

// upload is an object on its way into the directory: a locked file in tmpDir until publish. Names begin with
// the host's boot id: on the same boot, the lock says whether the writer lives.
type upload struct {
	dir       *directory
	key       string
	root      *os.Root
	file      *os.File
	tmp       string
	next      int64 // offset of the next write
	published bool
}

func (d *directory) Put(ctx context.Context, key string, body io.Reader, size int64) error {
	if err := checkKey(key); err != nil {
		return errorOf(d, "put", key, err)
	}
	s, u := newSession(), &upload{dir: d, key: key}
	defer s.end(u.close)
	err := s.do(ctx, func() error { return u.create(size) })
	if err == nil {
		err = copyChunks(ctx, s, u.write, withSize(body, size))
	}
	if err == nil {
		err = s.do(ctx, u.publish)
	}
	return errorOf(d, "put", key, err)
}

// copyChunks reads one chunk while the one before is written. The body is read on the caller's goroutine
// only, and not after a return.
func copyChunks(ctx context.Context, s *session, write func([]byte) error, body io.Reader) error {
	bufs := [2][]byte{make([]byte, chunkSize), make([]byte, chunkSize)}
	wait := func() error { return nil }
	for i := 0; ; i++ {
		b := bufs[i%2]
		n, readErr := readChunk(body, b)
		if err := wait(); err != nil {
			return err
		}
		if readErr != nil && readErr != io.EOF {
			return readErr
		}
		wait = s.start(ctx, func() error { return write(b[:n]) })
		if readErr == io.EOF {
			return wait()
		}
	}
}

// readChunk fills b unless the body ends, with io.EOF, or fails. io.ReadFull would hide a body that fails with
// io.ErrUnexpectedEOF, as one from a cut connection does.
func readChunk(body io.Reader, b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var m int
		m, err = body.Read(b[n:])
		n += m
	}
	return n, err
}

func (u *upload) create(size int64) (err error) {
	if u.root, err = u.dir.root(u.key); err != nil {
		return err
	}
	if _, err := statObject(u.root, u.key); err == nil {
		return u.exists()
	}
	if err := u.root.Mkdir(tmpDir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	for u.file == nil {
		u.tmp = path.Join(tmpDir, bootID()+"."+rand.Text())
		f, err := u.root.OpenFile(u.tmp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		lockErr := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if _, err := u.root.Lstat(u.tmp); lockErr == unix.EWOULDBLOCK || errors.Is(err, fs.ErrNotExist) {
			f.Close() // a sweep saw it before the lock, and removes it or has removed it
			continue
		}
		u.file = f
	}
	st, err := u.file.Stat()
	if err != nil {
		return err
	}
	if now := time.Now().Unix(); now-u.dir.swept.Load() >= int64(sweepTime/time.Second) {
		u.dir.swept.Store(now)
		sweep(u.root, st.ModTime())
	}
	var space unix.Statfs_t // a reservation that fails takes all space from other writers for a moment, and NFS may have none
	if unix.Fstatfs(int(u.file.Fd()), &space) == nil && space.Blocks > 0 && space.Frsize > 0 && size/space.Frsize > int64(min(space.Bfree, math.MaxInt64)) {
		return fmt.Errorf("no room for %d bytes: %w", size, syscall.ENOSPC)
	}
	if size > 0 {
		// A full disk refuses now, not after hours. Some filesystems cannot reserve space.
		err := unix.Fallocate(int(u.file.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
		if err == unix.ENOSPC || err == unix.EDQUOT || err == unix.EFBIG {
			return fmt.Errorf("no room for %d bytes: %w", size, err)
		}
	}
	return nil
}

// exists says that there is an object already. A writer that was killed may not have made its name durable.
func (u *upload) exists() error {
	if err := syncDirs(u.root, u.key); err != nil {
		return err
	}
	return syscall.EEXIST
}

func (u *upload) write(b []byte) error {
	before := u.next / syncSize
	n, err := u.file.WriteAt(b, u.next)
	_ = unix.SyncFileRange(int(u.file.Fd()), u.next, int64(n), unix.SYNC_FILE_RANGE_WRITE) // the disk works meanwhile; Sync has the errors
	u.next += int64(n)
	if err == nil && u.next/syncSize != before {
		err = u.file.Sync()
	}
	return err
}

// publish gives the whole object its name.
func (u *upload) publish() error {
	if err := u.file.Sync(); err != nil {
		return err
	}
	unix.Fadvise(int(u.file.Fd()), 0, 0, unix.FADV_DONTNEED)
	if err := u.root.MkdirAll(path.Dir(u.key), 0o700); err != nil {
		return err
	}
	err := renameNew(u.root, u.tmp, u.key)
	if errors.Is(err, fs.ErrExist) {
		return u.exists()
	} else if err != nil {
		return err
	}
	u.published = true
	if err := syncDirs(u.root, u.key); err != nil {
		// The next flush may succeed although this one lost the name, so no later caller must find it.
		return errors.Join(err, u.root.Remove(u.key))
	}
	return nil
}

// renameNew renames a file unless there is one with the new name. NFS can do that only with a link.
func renameNew(root *os.Root, from, to string) error {
	a, err := root.Open(path.Dir(from))
	if err != nil {
		return err
	}
	defer a.Close()
	b, err := root.Open(path.Dir(to))
	if err != nil {
		return err
	}
	defer b.Close()
	err = unix.Renameat2(int(a.Fd()), path.Base(from), int(b.Fd()), path.Base(to), unix.RENAME_NOREPLACE)
	if err != unix.EINVAL && err != unix.ENOSYS && err != unix.EOPNOTSUPP {
		return err
	}
	return linkNew(root, from, to)
}

func linkNew(root *os.Root, from, to string) error {
	err := root.Link(from, to)
	if err == nil {
		root.Remove(from) // else sweep does
	}
	return err
}

func (u *upload) close() {
	if u.file != nil {
		if !u.published {
			u.root.Remove(u.tmp)
		}
		u.file.Close()
	}
	if u.root != nil {
		u.root.Close()
	}
}

// sweep removes what killed writers left. now is the time by the clock of the filesystem. Errors can wait for the
// next sweep. If a writer on another host comes back after an hour without progress, its Put fails.
func sweep(root *os.Root, now time.Time) {
	d, err := root.Open(tmpDir)
	if err != nil {
		return
	}
	defer d.Close()
	list, _ := d.ReadDir(-1)
	for _, e := range list {
		name := path.Join(tmpDir, e.Name())
		f, err := root.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			continue
		}
		st, err := f.Stat()
		lockErr := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		here := strings.HasPrefix(e.Name(), bootID()+".")
		if err == nil && (here && lockErr == nil || lockErr != unix.EWOULDBLOCK && now.Sub(st.ModTime()) > sweepTime) {
			root.Remove(name)
		}
		f.Close()
	}
}

// bootID tells one boot of one host from all others, in containers too.
func bootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
