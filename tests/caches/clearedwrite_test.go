// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// writeCalls write at off, which is also the position of the descriptor.
var writeCalls = []struct {
	name  string
	write func(fd int, b []byte, off int64) (int, error)
}{
	{"write", func(fd int, b []byte, _ int64) (int, error) { return unix.Write(fd, b) }},
	{"pwrite", unix.Pwrite},
	{"writev", func(fd int, b []byte, _ int64) (int, error) { return unix.Writev(fd, inParts(b)) }},
	{"pwritev", func(fd int, b []byte, off int64) (int, error) { return unix.Pwritev(fd, inParts(b), off) }},
	{"pwritev2", func(fd int, b []byte, _ int64) (int, error) { return unix.Pwritev2(fd, inParts(b), -1, 0) }},
	{"splice", spliceTo},
}

func inParts(b []byte) [][]byte { return [][]byte{b[:7], nil, b[7:500], b[500:]} }

func spliceTo(fd int, b []byte, off int64) (int, error) {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return 0, err
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	if _, err := unix.Write(pipe[1], b); err != nil {
		return 0, err
	}
	n, err := unix.Splice(pipe[0], nil, fd, &off, len(b), 0)
	return int(n), err
}

// TestWriteAfterCutElsewhere: one mount cuts a file, and another one fills it again while it is
// being read there. That kernel clears the page behind the new end, which must precede the write.
func TestWriteAfterCutElsewhere(t *testing.T) {
	near := NewVolume(t).Mount()
	far := near.FurtherMount().Mount()
	want := bytes.Repeat([]byte("0123456789abc"), 300)
	rounds := int(Number(t, "SCOUTFS_ROUNDS", 8))
	if Emulated { // there each takes a second
		rounds = 2
	}
	for _, c := range writeCalls {
		t.Run(c.name, func(t *testing.T) {
			NoError(t, "create", os.WriteFile(near.On(c.name), want, 0o644))
			fd := int(openLog(t, near.On(c.name), os.O_RDWR).Fd())
			repeat := func(call func() error) (stop func()) {
				return keepDoing(func() bool {
					time.Sleep(50 * time.Microsecond)
					return NoError(t, "look", call())
				})
			}
			defer repeat(func() error {
				_, err := unix.Pread(fd, make([]byte, 10), 0)
				return err
			})()
			for round := range rounds {
				if round == rounds/4 { // as getcap does; the kernel asks the same before a write
					defer repeat(func() error {
						if _, err := unix.Fgetxattr(fd, "security.capability", nil); err != unix.ENODATA {
							return err
						}
						return nil
					})()
				}
				if round == rounds/2 {
					defer repeat(func() error { return unix.Fstat(fd, new(unix.Stat_t)) })()
				}
				off := int64(100 - round%2*50)
				want[1000] = byte(round % 3) // a true zero in some rounds
				_, err := unix.Seek(fd, off, 0)
				NoError(t, "seek", err)
				NoError(t, "truncate", os.Truncate(far.On(c.name), 100))
				_, err = c.write(fd, want[off:], off)
				NoError(t, "write", err)
				if got, err := os.ReadFile(far.On(c.name)); !bytes.Equal(got, want) {
					t.Fatalf("round %d: %d bytes with %d zeros, %v", round, len(got), bytes.Count(got, []byte{0}), err)
				}
			}
		})
	}
	t.Logf("campaign: %d writes after a truncation on another mount", rounds*len(writeCalls))
}

// TestWriteDuringCutElsewhere: a write that races with such a truncation stores its bytes, or
// fails. Its handle is from the time when the mount was alone.
func TestWriteDuringCutElsewhere(t *testing.T) {
	near := NewVolume(t).Mount()
	fd, page := int(openLog(t, near.On("f"), os.O_RDWR|os.O_CREATE).Fd()), bytes.Repeat([]byte{'x'}, PageSize)
	NoError(t, "fill", Pwrite(fd, page, 0))
	far := openLog(t, near.FurtherMount().Mount().On("f"), os.O_RDWR|os.O_APPEND) // so it reads no pages
	defer keepDoing(func() bool {
		time.Sleep(50 * time.Microsecond)
		learn(fd)
		_, err := unix.Pread(fd, make([]byte, 10), 0)
		return NoError(t, "read", err)
	})()
	rounds, refused := 5*Number(t, "SCOUTFS_ROUNDS", 8), 0
	for round := range rounds {
		var wg sync.WaitGroup
		wg.Go(func() { NoError(t, "truncate", far.Truncate(100)) })
		time.Sleep(time.Duration(round%40) * 100 * time.Microsecond)
		if _, err := unix.Pwrite(fd, page, 0); err == unix.EINTR {
			refused++
		} else {
			NoError(t, "write", err)
		}
		wg.Wait()
		got := make([]byte, PageSize)
		if n, _ := far.ReadAt(got, 0); n < 100 || !bytes.Equal(got[:n], page[:n]) {
			t.Fatalf("round %d: %d bytes with %d zeros", round, n, bytes.Count(got[:n], []byte{0}))
		}
	}
	t.Logf("campaign: %d writes during a truncation on another mount, %d with EINTR", rounds, refused)
}

// A copy of true zeros is not taken for a cleared write if no other call runs beside it.
func TestZerosAfterCutElsewhere(t *testing.T) { copyZerosAfterCut(t, NewVolume(t).Mount()) }

func copyZerosAfterCut(t *testing.T, near *Volume) {
	far := near.FurtherMount().Mount()
	near.Sh("head -c 4000 /dev/zero > zeros; cp zeros f")
	from, to := int(openLog(t, near.On("zeros"), os.O_RDONLY).Fd()), int(openLog(t, near.On("f"), os.O_RDWR).Fd())
	const noCapability = "refuses 'No such attribute' getfattr -n security.capability f"
	for _, look := range []string{"cat f", "stat f", "ls -l", "stat f; " + noCapability} {
		NoError(t, "truncate", os.Truncate(far.On("f"), 100))
		near.Sh(look)
		if n, err := unix.CopyFileRange(from, new(int64), to, new(int64), 4000, 0); n != 4000 {
			t.Errorf("after %s: %d bytes, %v", look, n, err)
		}
	}
}

// TestWriteBesideStores: a mapping stores to the first byte of a page and has it written back,
// while a handle that bypasses the page cache writes the other bytes.
func TestWriteBesideStores(t *testing.T) {
	for _, option := range []string{"pagecache", "nopagecache"} {
		t.Run(option, func(t *testing.T) { writeBesideStores(t, option) })
	}
}

func writeBesideStores(t *testing.T, option string) {
	v := NewVolume(t)
	v.Options = option
	v.Mount()
	const step = 40
	want := bytes.Repeat([]byte{'x'}, 50*step)
	if Emulated {
		want = want[:10*step]
	}
	for _, c := range []struct {
		name        string
		flags, size int
	}{{"overwrite-new", 0, len(want)}, {"extend-new", 0, step}, {"append", os.O_APPEND, step}} {
		t.Run(c.name, func(t *testing.T) {
			for round := range Number(t, "SCOUTFS_ROUNDS", 4) {
				path := v.On(fmt.Sprint(c.name, round))
				w := openLog(t, path, os.O_WRONLY|os.O_CREATE|c.flags)
				_, err := w.Write(want[:step])
				NoError(t, "fill", errors.Join(err, w.Truncate(int64(c.size))))
				stop := keepStoring(t, path, want[:1])
				for part := range slices.Chunk(want[step:], step) {
					_, err := w.Write(part)
					NoError(t, "write", err)
				}
				stop()
				if got := v.Sh("dd iflag=direct bs=4k status=none if=" + path); got != string(want) {
					t.Fatalf("round %d: %d bytes with %d zeros", round, len(got), strings.Count(got, "\x00"))
				}
			}
		})
	}
}

// keepStoring stores b at the start of a file through a mapping, and starts its writeback.
func keepStoring(t *testing.T, path string, b []byte) (stop func()) {
	fd := int(openLog(t, path, os.O_RDWR).Fd())
	page, err := unix.Mmap(fd, 0, PageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	copier, copierErr := unix.MemfdCreate("copy", unix.MFD_CLOEXEC)
	if !NoError(t, "map", errors.Join(err, copierErr)) {
		t.FailNow()
	}
	store := func() bool {
		err := memory(copier).copy(page[:len(b)], b)
		time.Sleep(30 * time.Microsecond)
		return NoError(t, "store", errors.Join(err, unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE)))
	}
	store()
	end := keepDoing(store)
	return func() {
		end()
		NoError(t, "unmap", errors.Join(unix.Munmap(page), unix.Close(copier), unix.Fsync(fd)))
	}
}
