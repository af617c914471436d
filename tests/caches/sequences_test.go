// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// Programs on two hosts make calls on one small file, and as many programs on ext4 make the same
// calls. Each program keeps its handles and its mapping, and seldom asks for the size. So its
// kernel goes by a size that the other host has changed.

// mappedBytes is the length of each mapping, and so the greatest size of the file.
const mappedBytes = 4 * PageSize

// The handles of a host, by the flags of open(2).
const (
	rdwr     = unix.O_RDWR
	rdonly   = unix.O_RDONLY
	appender = unix.O_WRONLY | unix.O_APPEND
	creator  = unix.O_WRONLY | unix.O_CREAT
	directly = unix.O_RDWR | unix.O_DIRECT
)

// fileCall is a call of a sequence. A program opens the handle or the mapping at its first use.
type fileCall struct {
	user   int // the program, which runs on host user%2
	verb   string
	handle int
	off, n int
}

func (c fileCall) String() string {
	return fmt.Sprintf("{%d, %q, %#x, %d, %d}", c.user, c.verb, c.handle, c.off, c.n)
}

// fileUser is one program's use of the file.
type fileUser struct {
	path    string
	handles map[int]int
	mapped  []byte
	carrier memory // system calls copy through it to and from the mapping
}

func (u *fileUser) fd(flags int) (fd int, err error) {
	fd, ok := u.handles[flags]
	if !ok {
		if fd, err = unix.Open(u.path, flags|unix.O_CLOEXEC, 0o644); err == nil {
			u.handles[flags] = fd
		}
	}
	return fd, err
}

func (u *fileUser) close() (err error) {
	if u.mapped != nil {
		err = unix.Munmap(u.mapped)
	}
	for _, fd := range u.handles {
		err = errors.Join(err, unix.Close(fd))
	}
	u.mapped = nil
	clear(u.handles)
	return err
}

// outcome is what a call has done.
type outcome struct {
	read []byte
	done int // how many bytes a write, a store or a load has copied
	size int // for the calls that ask for it
	err  error
}

// do makes a call. It writes value, which is not zero.
func (u *fileUser) do(c fileCall, value byte) (o outcome) {
	if c.verb == "close" {
		return outcome{err: u.close()}
	}
	fd, err := u.fd(c.handle)
	if err != nil {
		return outcome{err: err}
	}
	data, off := bytes.Repeat([]byte{value}, c.n), int64(c.off)
	switch c.verb {
	case "open":
	case "write":
		o.done, o.err = unix.Pwrite(fd, data, off)
		o.done = max(o.done, 0)
	case "read", "skim":
		return u.read(fd, c, data)
	case "load", "store", "peek", "poke", "msync":
		return u.useMapping(fd, c, data)
	case "truncate":
		o.err = unix.Ftruncate(fd, off)
	case "allocate":
		o.err = unix.Fallocate(fd, 0, off, int64(c.n))
	case "zero":
		o.err = unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE, off, int64(c.n))
	case "punch":
		o.err = unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, int64(c.n))
	case "fsync":
		o.err = unix.Fsync(fd)
	case "flush":
		o.err = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE)
	case "evict":
		o.err = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)
	default:
		o.size, o.err = u.size(fd, c.verb)
	}
	return o
}

// sizeVerbs are the calls that ask for the size.
var sizeVerbs = []string{"size", "stat", "lookup", "list"}

func (u *fileUser) size(fd int, verb string) (_ int, err error) {
	var st unix.Stat_t
	switch verb {
	case "size":
		st.Size, err = unix.Seek(fd, 0, unix.SEEK_END)
	case "stat":
		err = unix.Fstat(fd, &st)
	case "lookup":
		err = unix.Stat(u.path, &st)
	case "list":
		_, err = os.ReadDir(filepath.Dir(u.path))
		err = errors.Join(err, unix.Stat(u.path, &st))
	default:
		panic("unknown verb " + verb)
	}
	return int(st.Size), err
}

// read reads a range. The verb "skim" takes zeros for what SEEK_DATA skips, as cp does.
func (u *fileUser) read(fd int, c fileCall, data []byte) outcome {
	// Before Linux 5.16, the reader of a log does not see what a mapping has in the page cache.
	if c.handle == rdonly && u.mapped != nil && KernelBefore(5, 16) {
		if err := unix.Msync(u.mapped, unix.MS_SYNC); err != nil {
			return outcome{err: err}
		}
	}
	skipped := 0
	if c.verb == "skim" {
		at, err := unix.Seek(fd, int64(c.off), unix.SEEK_DATA)
		if err == unix.ENXIO {
			at = int64(c.off + c.n)
		} else if err != nil {
			return outcome{err: err}
		}
		skipped = min(int(at)-c.off, c.n)
	}
	n, err := unix.Pread(fd, data, int64(c.off))
	clear(data[:skipped])
	return outcome{read: data[:max(n, 0)], err: err}
}

// useMapping copies page by page. The verbs "load" and "store" have their faults in a system call,
// and "peek" and "poke" outside of one.
func (u *fileUser) useMapping(fd int, c fileCall, data []byte) (o outcome) {
	if u.mapped == nil {
		if u.mapped, o.err = unix.Mmap(fd, 0, mappedBytes, ReadWrite, unix.MAP_SHARED); o.err != nil {
			return o
		}
	}
	if c.verb == "msync" {
		return outcome{err: unix.Msync(u.mapped, unix.MS_SYNC)}
	}
	// Before Linux 6.18, a mapping gets a page that another host has added only after fstat.
	if c.off+c.n > PageSize && KernelBefore(6, 18) {
		o.err = unix.Fstat(fd, new(unix.Stat_t))
	}
	move := u.carrier.copy
	if c.verb == "peek" || c.verb == "poke" {
		move = Touch
	}
	for o.err == nil && o.done < c.n {
		at := c.off + o.done
		n := min(c.n-o.done, PageSize-at%PageSize)
		from, to := u.mapped[at:at+n], data[o.done:o.done+n]
		if c.verb == "store" || c.verb == "poke" {
			from, to = to, from
		}
		if o.err = move(to, from); o.err == nil {
			o.done += n
		}
	}
	o.read = data[:o.done]
	return o
}

// randomFileCall returns a call that is valid for a file of a size.
func randomFileCall(r *rand.Rand, host, size int) fileCall {
	anyOf := func(handles ...int) int { return handles[r.IntN(len(handles))] }
	// Most ranges are short and near the end, so that they stay inside of the last page.
	reach := anyOf(8, 100, 100, 2*PageSize)
	off := min(max(0, size-reach+r.IntN(2*reach)), mappedBytes-1)
	c := fileCall{user: host, handle: rdwr, off: off, n: min(1+r.IntN(reach), mappedBytes-off)}
	switch dice := r.IntN(100); {
	case dice < 20 && size < mappedBytes:
		return fileCall{host, "write", appender, 0, min(c.n, mappedBytes-size)}
	case dice < 48 && size > 0:
		c.verb = []string{"store", "store", "load"}[r.IntN(3)]
		c.off = min(r.IntN(size+reach), size-1)
		c.n = min(c.n, size-c.off)
	case dice < 58:
		c.verb = "read"
		c.handle = anyOf(rdwr, rdonly)
		c.off = max(0, c.off-reach)
	case dice < 66:
		c.verb = "write"
		c.handle = anyOf(rdwr, creator)
	case dice < 84:
		c.verb = []string{"truncate", "truncate", "allocate", "allocate", "zero", "punch"}[r.IntN(6)]
		c.handle = anyOf(rdwr, creator, directly, appender)
		if c.verb == "zero" && KernelBefore(5, 13) { // FUSE lacks it there
			c.verb = "allocate"
		}
	default:
		c.verb = []string{"msync", "msync", "msync", "fsync", "stat", "stat", "size", "close"}[r.IntN(8)]
	}
	return c
}

// TestSequences compares random sequences, in which no two calls overlap.
func TestSequences(t *testing.T) {
	for _, option := range []string{"pagecache", "nopagecache"} {
		t.Run(option, func(t *testing.T) {
			newSequences(t, option).compare(100, 16, func(r *rand.Rand) func(size int) step {
				host := 0
				return func(size int) step {
					if r.IntN(3) == 0 {
						host = 1 - host
					}
					return alone(randomFileCall(r, host, size))
				}
			})
		})
	}
}

// Host 1 appends inside of the last page, which host 0 is not told. Its kernel then clears that
// page behind the size that it knows, or writes it back only up to that size.
func TestAppendInsideLastPage(t *testing.T) {
	appended := []fileCall{{1, "write", appender, 0, 700}, {1, "fsync", appender, 0, 0}}
	created := []fileCall{{0, "write", creator, 0, 64}, {0, "open", rdonly, 0, 0}}
	mapped := slices.Concat(created, []fileCall{{0, "open", directly, 0, 0}, {0, "load", rdwr, 0, 1}}, appended)
	store := fileCall{0, "store", rdwr, 0, 1}
	msync := fileCall{0, "msync", rdwr, 0, 0}
	read := fileCall{0, "read", rdonly, 0, 10}
	for _, option := range []string{"pagecache", "nopagecache"} {
		t.Run(option, func(t *testing.T) {
			s := newSequences(t, option)
			for name, parts := range map[string][][]fileCall{
				"writeback":  {mapped, {store, msync, {0, "stat", rdwr, 0, 0}, store, msync}},
				"fallocate":  {mapped, {store, {0, "allocate", directly, 0, 2000}, store, msync}},
				"ftruncate":  {mapped, {store, {0, "truncate", directly, 2000, 0}, store, msync}},
				"same size":  {mapped, {store, {0, "truncate", directly, 764, 0}, store, msync}},
				"lost store": {mapped, {{0, "store", rdwr, 100, 1}, msync}},
				"readers":    {created, appended, {read, {0, "allocate", creator, 0, 2000}}},
			} {
				calls := slices.Concat(parts...)
				Within(t, s.nodes, Limit, func() {
					_, err := s.play(len(calls), func(i, _ int) step { return alone(calls[i]) })
					NoError(t, name, err)
				})
			}
		})
	}
}
