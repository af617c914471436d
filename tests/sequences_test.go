// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Two hosts make calls on one small file, one after the other, and two programs on ext4 make the
// same calls. Each host keeps its handles and its mapping, and seldom asks for the size. So its
// kernel goes by a size that the other host has changed.

// mappedBytes is the length of each mapping, and so the greatest size of the file.
const mappedBytes = 4 * pageSize

// The handles of a host, by the flags of open(2).
const (
	rdwr     = unix.O_RDWR
	rdonly   = unix.O_RDONLY
	appender = unix.O_WRONLY | unix.O_APPEND
	creator  = unix.O_WRONLY | unix.O_CREAT
	directly = unix.O_RDWR | unix.O_DIRECT
)

// fileCall is a call of a sequence. A host opens the handle or the mapping at its first use.
type fileCall struct {
	host   int
	verb   string
	handle int
	off, n int
}

func (c fileCall) String() string {
	return fmt.Sprintf("{%d, %q, %#x, %d, %d}", c.host, c.verb, c.handle, c.off, c.n)
}

// fileUser is one host's use of the file.
type fileUser struct {
	path    string
	handles map[int]int
	mapped  []byte
	carrier *os.File // system calls copy through it to and from the mapping: see mapping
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

// do returns what the call has read. It writes value, which is not zero.
func (u *fileUser) do(c fileCall, value byte) ([]byte, error) {
	fd, err := u.fd(c.handle)
	if err != nil {
		return nil, err
	}
	data, off := bytes.Repeat([]byte{value}, c.n), int64(c.off)
	switch c.verb {
	case "open":
		return nil, nil
	case "close":
		return nil, u.close()
	case "write":
		_, err = unix.Pwrite(fd, data, off)
		return nil, err
	case "read":
		// Before Linux 5.16, the reader of a log does not see what a mapping has in the page cache.
		if c.handle == rdonly && u.mapped != nil && kernelBefore(5, 16) {
			if err := unix.Msync(u.mapped, unix.MS_SYNC); err != nil {
				return nil, err
			}
		}
		n, err := unix.Pread(fd, data, off)
		return data[:max(n, 0)], err
	case "load", "store", "msync":
		return u.useMapping(fd, c, data)
	case "truncate":
		return nil, unix.Ftruncate(fd, off)
	case "allocate":
		return nil, unix.Fallocate(fd, 0, off, int64(c.n))
	case "zero":
		return nil, unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE, off, int64(c.n))
	case "punch":
		return nil, unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, int64(c.n))
	case "fsync":
		return nil, unix.Fsync(fd)
	case "size":
		size, err := unix.Seek(fd, 0, unix.SEEK_END)
		return fmt.Append(nil, size), err
	case "stat":
		var st unix.Stat_t
		err = unix.Fstat(fd, &st)
		return fmt.Append(nil, st.Size), err
	}
	panic("unknown verb " + c.verb)
}

func (u *fileUser) useMapping(fd int, c fileCall, data []byte) (_ []byte, err error) {
	if u.mapped == nil {
		if u.mapped, err = unix.Mmap(fd, 0, mappedBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
			return nil, err
		}
	}
	if c.verb == "msync" {
		return nil, unix.Msync(u.mapped, unix.MS_SYNC)
	}
	// Before Linux 6.18, a mapping gets a page that another host has added only after fstat.
	if c.off+c.n > pageSize && kernelBefore(6, 18) {
		if err := unix.Fstat(fd, new(unix.Stat_t)); err != nil {
			return nil, err
		}
	}
	from, to := u.mapped[c.off:c.off+c.n], data
	if c.verb == "store" {
		from, to = to, from
	}
	if _, err := u.carrier.WriteAt(from, 0); err != nil {
		return nil, err
	}
	_, err = u.carrier.ReadAt(to, 0)
	return data, err
}

// randomFileCall returns a call that is valid for a file of a size.
func randomFileCall(r *rand.Rand, host, size int) fileCall {
	anyOf := func(handles ...int) int { return handles[r.IntN(len(handles))] }
	// Most ranges are short and near the end, so that they stay inside of the last page.
	reach := anyOf(8, 100, 100, 2*pageSize)
	off := min(max(0, size-reach+r.IntN(2*reach)), mappedBytes-1)
	c := fileCall{host: host, handle: rdwr, off: off, n: min(1+r.IntN(reach), mappedBytes-off)}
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
		if c.verb == "zero" && kernelBefore(5, 13) { // FUSE lacks it there
			c.verb = "allocate"
		}
	default:
		c.verb = []string{"msync", "msync", "msync", "fsync", "stat", "stat", "size", "close"}[r.IntN(8)]
	}
	return c
}

// sequences plays calls on two mounts and on ext4.
type sequences struct {
	t       *testing.T
	nodes   []*volume
	local   string
	carrier *os.File
}

func newSequences(t *testing.T, options string) *sequences {
	fd, err := unix.MemfdCreate("carrier", unix.MFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	s := &sequences{t, newCluster(t, 2, options), localFS(t), os.NewFile(uintptr(fd), "carrier")}
	t.Cleanup(func() { s.carrier.Close() })
	return s
}

// play makes the calls that next returns for the size of the file, and then compares the files.
func (s *sequences) play(name string, calls int, next func(i, size int) fileCall) (err error) {
	user := func(dir string) *fileUser {
		return &fileUser{path: filepath.Join(dir, name), handles: map[int]int{}, carrier: s.carrier}
	}
	ours := []*fileUser{user(s.nodes[0].mnt), user(s.nodes[1].mnt)}
	local := []*fileUser{user(s.local), user(s.local)}
	var script []string
	both := func(c fileCall) error {
		script = append(script, c.String())
		value := byte(1 + len(script)%255)
		want, err := local[c.host].do(c, value)
		if err != nil {
			return fmt.Errorf("on ext4: %w", err)
		}
		got, err := ours[c.host].do(c, value)
		if err == nil && !bytes.Equal(got, want) {
			at := differ(got, want)
			err = fmt.Errorf("%d bytes, and %d on ext4; from byte %d on, %.8x is %.8x there",
				len(got), len(want), at, got[at:], want[at:])
		}
		return err
	}
	for i := 0; i < calls && err == nil; i++ {
		var st unix.Stat_t
		_ = unix.Stat(local[0].path, &st) // the first call creates the file
		err = both(next(i, int(st.Size)))
	}
	// Each host reads what it has cached, and after its close what is stored.
	for _, verb := range []string{"read", "close", "read"} {
		for host := 0; host < 2 && err == nil; host++ {
			err = both(fileCall{host, verb, rdonly, 0, mappedBytes})
		}
	}
	for _, u := range slices.Concat(ours, local) {
		noError(s.t, "close", u.close())
	}
	noError(s.t, "remove", errors.Join(os.Remove(ours[0].path), os.Remove(local[0].path)))
	if err != nil {
		return fmt.Errorf("%w, after:\n%s", err, strings.Join(script, ",\n"))
	}
	return nil
}

// TestSequences compares random sequences, in which no two calls overlap.
func TestSequences(t *testing.T) {
	const calls = 16
	for _, option := range []string{"pagecache", "nopagecache"} {
		t.Run(option, func(t *testing.T) {
			s := newSequences(t, option)
			first, _ := seeded(t)
			count, wrong := 100*rounds(t)/int(slowness), 0
			for i := range uint64(count) {
				r, host := rand.New(rand.NewPCG(first+i, 0)), 0
				next := func(i, size int) fileCall {
					if i == 0 {
						return fileCall{0, "write", creator, 0, 1 + r.IntN(2*pageSize)}
					}
					if r.IntN(3) == 0 {
						host = 1 - host
					}
					return randomFileCall(r, host, size)
				}
				within(t, s.nodes, limit, func() {
					if err := s.play(fmt.Sprint(i), calls, next); err != nil {
						wrong++
						t.Errorf("SEED=%d: %v", first+i, err)
					}
				})
			}
			t.Logf("campaign: %s: %d of %d sequences of %d calls differ from ext4", option, wrong, count, calls)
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
				within(t, s.nodes, limit, func() {
					noError(t, name, s.play(name, len(calls), func(i, _ int) fileCall { return calls[i] }))
				})
			}
		})
	}
}
