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
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	chunkSize = 1 << 20   // one read or write of a file
	syncSize  = 256 << 20 // bytes between two flushes, so that no flush takes minutes
	window    = 32 << 20  // bytes that may be on their way to the disk
	tmpDir    = ".tmp"    // objects that are not whole yet
	sweepTime = time.Hour // the time between two searches for leftovers, and the age of those of other hosts
)

// upload is an object on its way into the directory: a locked file in tmpDir until publish. Names
// begin with the host's boot id: on the same boot, the lock says whether the writer lives.
type upload struct {
	dir       *directory
	key       string
	root      *os.Root
	file      *os.File
	tmp       string
	next      int64 // offset of the next write
	written   int64 // the bytes before it have left this host
	paced     bool  // the filesystem can write and wait for ranges
	published bool
	steps     steps
}

func (d *directory) Put(ctx context.Context, key string, body io.Reader, size int64, opts Options) error {
	if err := checkKey(key); err != nil {
		return errorOf(d, "put", key, err)
	}
	s := newSession()
	u := &upload{dir: d, key: key, steps: s.steps}
	defer s.end(u.close)
	err := s.do(ctx, func() error { return u.create(size) })
	if err == nil {
		err = copyChunks(ctx, s, u.write, withSize(body, size))
	}
	if err == nil {
		err = s.do(ctx, u.publish)
	}
	if isFull(err) {
		d.swept.Store(0) // the next call looks for leftovers
	}
	return errorOf(d, "put", key, err)
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// copyChunks reads one chunk while the one before is written. The body is read on the caller's
// goroutine only, and not after a return.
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

// readChunk fills b unless the body ends, with io.EOF, or fails. io.ReadFull would hide a body that
// fails with io.ErrUnexpectedEOF, as one from a cut connection does.
func readChunk(body io.Reader, b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var m int
		m, err = body.Read(b[n:])
		n += m
	}
	return n, err
}

func (u *upload) create(size int64) (err error) {
	if u.root, err = u.dir.root(u.key, false); err != nil {
		return err
	}
	if _, err := statObject(u.root, u.key); err == nil {
		return u.exists()
	}
	u.dir.sweepIfDue(u.root)
	if err = u.reserve(size); isFull(err) {
		u.discard()
		sweepNow(u.root)
		err = u.reserve(size)
	}
	return err
}

// reserve makes the file, with room for size bytes.
func (u *upload) reserve(size int64) error {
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
	// a reservation that fails takes all space from other writers for a moment, and NFS may have
	// none
	var space unix.Statfs_t
	if unix.Fstatfs(int(u.file.Fd()), &space) == nil && space.Blocks > 0 && space.Frsize > 0 &&
		size/space.Frsize > int64(min(space.Bfree, math.MaxInt64)) {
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

// exists says that there is an object already. A writer that was killed may not have made its name
// durable.
func (u *upload) exists() error {
	if err := syncDirs(u.root, u.key); err != nil {
		return err
	}
	return syscall.EEXIST
}

func (u *upload) write(b []byte) error {
	before := u.next / syncSize
	n, err := u.file.WriteAt(b, u.next)
	if err != nil {
		return err
	}
	// The disk works meanwhile. Errors of the disk come from drain or Sync.
	u.paced = unix.SyncFileRange(int(u.file.Fd()), u.next, int64(n), unix.SYNC_FILE_RANGE_WRITE) == nil
	u.next += int64(n)
	if u.next/syncSize != before {
		return u.sync()
	}
	return u.drain(u.next - window)
}

// drain waits chunk by chunk until the bytes before end are written. One wait for all of them would
// look like a hang if the link to a file server is slow.
func (u *upload) drain(end int64) error {
	for u.paced && u.written < end {
		n := min(chunkSize, end-u.written)
		if err := awaitRange(u.file, u.written, n); err != nil {
			return err // the kernel reports it only once, so Sync would succeed
		}
		u.written += n
		u.steps.report()
	}
	return nil
}

// awaitRange waits for the writeback of a range. Tests replace it.
var awaitRange = func(f *os.File, off, n int64) error {
	return unix.SyncFileRange(int(f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
}

func (u *upload) sync() error {
	if err := u.drain(u.next); err != nil {
		return err
	}
	return u.file.Sync()
}

// publish gives the whole object its name.
func (u *upload) publish() error {
	if err := u.sync(); err != nil {
		return err
	}
	u.steps.report()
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
		// The next flush may succeed although this one lost the name, so no later caller must find
		// it.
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

// discard closes the file, and removes it unless it has become the object.
func (u *upload) discard() {
	if u.file != nil {
		if !u.published {
			u.root.Remove(u.tmp)
		}
		u.file.Close()
		u.file = nil
	}
}

func (u *upload) close() {
	u.discard()
	if u.root != nil {
		u.root.Close()
	}
}
