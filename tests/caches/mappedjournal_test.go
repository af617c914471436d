// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// A journal has a counter in its mapped header, and records behind that. Nothing but the mapping
// touches the header, so each result has one right answer although the calls overlap.

const journalHeader = 8

// keepCounting raises the counter of a journal. stop checks that the last value is stored.
func keepCounting(t *testing.T, p hostPair, name string, pause time.Duration) (stop func()) {
	m := MapShared(t, p.here+"/"+name, unix.O_RDWR, ReadWrite, PageSize)
	want, got := make([]byte, journalHeader), make([]byte, journalHeader)
	MustSucceed(t, "store", m.Store(0, want))
	end := keepDoing(func() bool {
		pauseUpTo(pause)
		if !NoError(t, "the counter", errors.Join(Touch(got, m.Bytes), difference(got, want))) {
			return false
		}
		binary.LittleEndian.PutUint64(want, binary.LittleEndian.Uint64(want)+1)
		return NoError(t, "store", m.Store(0, want))
	})
	return func() {
		end()
		NoError(t, "msync", m.Sync())
		m.Unmap()
		stored, err := storedBytes(p.there + "/" + name)
		NoError(t, "the stored counter", errors.Join(err, difference(stored[:min(len(stored), journalHeader)], want)))
	}
}

// sizeLookers make a kernel ask for the size of a file.
var sizeLookers = map[string]func(path string, fd int) error{
	"fstat": func(_ string, fd int) error { return unix.Fstat(fd, new(unix.Stat_t)) },
	"stat":  func(path string, _ int) error { return unix.Stat(path, new(unix.Stat_t)) },
	"listing": func(path string, _ int) error {
		_, err := os.ReadDir(filepath.Dir(path))
		return errors.Join(err, unix.Stat(path, new(unix.Stat_t))) // so the next listing asks for attributes too
	},
	"read": func(_ string, fd int) error {
		_, err := unix.Pread(fd, make([]byte, PageSize), 0)
		return err
	},
}

func keepLooking(t *testing.T, path, how string, pause time.Duration) (stop func()) {
	fd := openFD(t, path, os.O_RDONLY)
	return keepDoing(func() bool {
		pauseUpTo(pause)
		return NoError(t, how, sizeLookers[how](path, fd))
	})
}

// recordsAre compares all of a small journal but its header.
func recordsAre(fd int, buffer, want []byte) error {
	n, err := unix.Pread(fd, buffer, 0)
	if err != nil {
		return err
	}
	copy(buffer, want[:journalHeader])
	return difference(buffer[:n], want)
}

// TestCutBesideMapping: another host cuts a journal inside of its first page, appends a record and
// syncs it. The kernel here learns of the cut meanwhile, and clears its page behind that size.
func TestCutBesideMapping(t *testing.T) {
	forHostPairs(t, func(t *testing.T, p hostPair) {
		var lost tally
		for how := range sizeLookers {
			p.run(t, how, func(t *testing.T, p hostPair) { cutBesideMapping(t, p, how, &lost) })
		}
		lost.report(t, "truncations beside a mapping lose another host's record")
	}, "pagecache", "nopagecache")
}

func cutBesideMapping(t *testing.T, p hostPair, how string, lost *tally) {
	want := bytes.Repeat([]byte{'x'}, 1000)
	MustSucceed(t, "create", os.WriteFile(p.here+"/journal", want, 0o644))
	log := openFD(t, p.there+"/journal", appender)
	disk, buffer := p.openStored(t, "journal"), alignedBytes(t, PageSize)
	defer keepCounting(t, p, "journal", 500*time.Microsecond)()
	for range 2 {
		defer keepLooking(t, p.here+"/journal", how, 1500*time.Microsecond)()
	}
	for round := range raceRounds(t, 50) {
		cut, record := 50+rand.N(500), bytes.Repeat([]byte{byte(1 + round%255)}, 600+rand.N(1400))
		want = append(want[:cut], record...)
		MustSucceed(t, "truncate", unix.Ftruncate(log, int64(cut)))
		pauseUpTo(2 * time.Millisecond)
		MustSucceed(t, "append", errors.Join(Pwrite(log, record, 0), unix.Fsync(log)))
		pauseUpTo(6 * time.Millisecond)
		err := recordsAre(disk, buffer, want)
		lost.add(t, err)
		if err != nil { // each loss counts once
			copy(want, buffer)
		}
	}
}

// erasers make zeros of a range.
var erasers = map[string]func(fd, off, n int) error{
	"PUNCH_HOLE": func(fd, off, n int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(n))
	},
	"ZERO_RANGE": func(fd, off, n int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE, int64(off), int64(n))
	},
	"pwrite": func(fd, off, n int) error { return Pwrite(fd, make([]byte, n), off) },
}

// TestPunchBesideMapping erases a record in the mapped page, while the other host takes the lock.
// That writes the page back, perhaps before the kernel has erased the record there.
func TestPunchBesideMapping(t *testing.T) {
	forHostPairs(t, func(t *testing.T, p hostPair) {
		var back tally
		for name, erase := range erasers {
			if name == "ZERO_RANGE" && KernelBefore(5, 13) { // FUSE lacks it there
				continue
			}
			p.run(t, name, func(t *testing.T, p hostPair) { punchBesideMapping(t, p, erase, &back) })
		}
		back.report(t, "changes of a record beside a mapping are undone")
	}, "pagecache", "nopagecache")
}

func punchBesideMapping(t *testing.T, p hostPair, erase func(fd, off, n int) error, back *tally) {
	const start = 2000
	full, path := bytes.Repeat([]byte{'x'}, 3*PageSize), p.here+"/journal"
	MustSucceed(t, "create", os.WriteFile(path, full, 0o644))
	fd, disk := openFD(t, path, rdwr), p.openStored(t, "journal")
	buffer := alignedBytes(t, len(full))
	defer keepCounting(t, p, "journal", 100*time.Microsecond)()
	defer keepLooking(t, p.there+"/journal", "fstat", time.Millisecond)()
	for round := range raceRounds(t, 150) {
		n := []int{1000, 1000, 2 * PageSize}[round%3]
		pauseUpTo(300 * time.Microsecond)
		MustSucceed(t, "erase", erase(fd, start, n))
		want := bytes.Clone(full)
		clear(want[start : start+n])
		back.add(t, errors.Join(recordsAre(fd, buffer, want), recordsAre(disk, buffer, want)))
		MustSucceed(t, "write", Pwrite(fd, full[:n], start))
		if err := recordsAre(fd, buffer, full); err != nil {
			back.add(t, fmt.Errorf("after a write of %d bytes: %w", n, err))
			MustSucceed(t, "write", Pwrite(fd, full[:n], start))
		}
	}
}

// lastPageRecord is long enough for each of [writeCalls], and has a true zero.
var lastPageRecord = append(bytes.Repeat([]byte{'r'}, 501), 0, 'r')

type writeCall = func(fd int, b []byte, off int64) (int, error)

// repeatingSplice repeats a splice after EINTR, on the kernels that can clear its bytes. The daemon
// cannot tell that from true zeros, since it does not see the pipe: see doc/reference/limits.md.
func repeatingSplice(name string, write writeCall) writeCall {
	if name != "splice" || KernelBefore(6, 17) || !KernelBefore(7, 3) {
		return write
	}
	return func(fd int, b []byte, off int64) (n int, err error) {
		for range 1000 {
			if n, err = write(fd, b, off); err != unix.EINTR {
				break
			}
		}
		return n, err
	}
}

// TestWriteBesideMapping extends the mapped page with each kind of write. Linux 6.17 and 6.18 clear
// that page behind the old size when they write it back, also while the write is on its way.
func TestWriteBesideMapping(t *testing.T) {
	forHostPairs(t, func(t *testing.T, p hostPair) {
		var lost tally
		for _, c := range writeCalls {
			p.run(t, c.name, func(t *testing.T, p hostPair) {
				for round := range Number(t, "SCOUTFS_ROUNDS", 8) { // also in a guest, which has such a kernel
					writeBesideMapping(t, p, fmt.Sprint(round), repeatingSplice(c.name, c.write), &lost)
				}
			})
		}
		lost.report(t, "writes beside a mapping are stored as zeros")
	}, "pagecache", loneMount)
}

func writeBesideMapping(t *testing.T, p hostPair, name string, write writeCall, lost *tally) {
	const records = 8
	path, size := p.here+"/"+name, len(lastPageRecord)
	fd := openFD(t, path, rdwr|unix.O_CREAT)
	_, err := unix.Write(fd, make([]byte, journalHeader))
	MustSucceed(t, "create", err)
	stopCounting := keepCounting(t, p, name, 100*time.Microsecond)
	stopClosing := keepDoing(func() bool { // each close begins a writeback
		pauseUpTo(100 * time.Microsecond)
		return NoError(t, "open and close", WithFile(path, rdonly, func(int) error { return nil }))
	})
	for i := range records {
		pauseUpTo(500 * time.Microsecond)
		if n, err := write(fd, lastPageRecord, int64(journalHeader+i*size)); n != size {
			t.Errorf("wrote %d of %d bytes: %v", n, size, err)
		}
	}
	stopClosing()
	stopCounting()
	got, err := storedBytes(path)
	if err != nil || len(got) != journalHeader+records*size {
		t.Fatalf("%d bytes are stored: %v", len(got), err)
	}
	for record := range slices.Chunk(got[journalHeader:], size) {
		lost.add(t, difference(record, lastPageRecord))
	}
}

// TestWritebackOvertakesWrite forces that order: the daemon stands still while first the write and
// then the writeback begin.
func TestWritebackOvertakesWrite(t *testing.T) {
	AllowWaitingFaults(t)
	v := NewVolume(t).Mount()
	for _, c := range writeCalls {
		t.Run(c.name, func(t *testing.T) {
			fd := openFD(t, v.On(c.name), rdwr|unix.O_CREAT)
			want := bytes.Repeat([]byte{'x'}, 64)
			_, err := unix.Write(fd, want[:32])
			m := MapShared(t, v.On(c.name), rdwr, ReadWrite, PageSize)
			NoError(t, "create", errors.Join(err, m.Store(0, want[:1])))
			_, err = unix.Write(fd, want[32:])
			NoError(t, "prepare", errors.Join(err, m.Store(0, want[:1])))
			daemon := v.PID()
			MustSucceed(t, "stop the daemon", unix.Kill(daemon, unix.SIGSTOP))
			var calls sync.WaitGroup
			for _, call := range []func() error{
				func() error { return nil }, // the daemon's threads need a moment to stop
				func() error {
					_, err := repeatingSplice(c.name, c.write)(fd, lastPageRecord, int64(len(want)))
					return err
				},
				func() error { return unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE) },
			} {
				calls.Go(func() { NoError(t, "call", call()) })
				time.Sleep(30 * time.Millisecond * Slowness) // any other order must work too
			}
			NoError(t, "continue the daemon", unix.Kill(daemon, unix.SIGCONT))
			Within(t, []*Volume{v}, Limit, calls.Wait)
			NoError(t, "store", errors.Join(m.Store(0, want[:1]), m.Sync()))
			expectStored(t, v.On(c.name), append(want, lastPageRecord...))
		})
	}
}
