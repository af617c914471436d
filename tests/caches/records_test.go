// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// Several processes on several mounts write and read records of 512 bytes in the same few files.
// A record has its writer and the number of the writer's earlier records.
//
// Every process may write the first half of the records at any time. Only the process with the
// token writes the other half. The token moves from process to process through pipes and has the
// last stamp of each of these records, so their expected contents are known.

const (
	recordLen    = 512
	recordFiles  = 3
	recordsEach  = 48 // records of a file
	firstOrdered = recordsEach / 2
)

var recordKinds = []kind{
	{name: "records", run: func(_ *hand, c *call) (answer, error) { return records(c) }},
}

// stamp is the writer of a record and its number; zero for none.
type stamp struct{ Writer, N uint32 }

// token has the expected contents of the ordered records.
type token [recordFiles][recordsEach]stamp

// scribe is one of the processes.
type scribe struct {
	rng    *rand.Rand
	writer uint32
	n      uint32
	files  [recordFiles][2]int // descriptors, with and without the page cache
	short  bool                // the last read ended before the record did
	lock   int
	seen   map[[2]int]map[uint32]uint32 // the newest record of each writer that was read in a place
}

// records works for c.Len milliseconds. c.Path is a directory outside of the mount with the
// pipes, c.Slot is the process's own pipe and c.Into the next process's, and c.Name is the file
// with the locks that the processes of a mount share.
func records(c *call) (a answer, err error) {
	r := &scribe{
		rng: rand.New(rand.NewPCG(uint64(c.Off), 7)), writer: uint32(c.By + 1), seen: map[[2]int]map[uint32]uint32{},
	}
	defer r.close()
	if err := r.open(filepath.Join(c.Path, c.Name)); err != nil {
		return a, err
	}
	pipes := [2]*os.File{}
	for i, slot := range []int{c.Slot, c.Into} {
		if pipes[i], err = os.OpenFile(filepath.Join(c.Path, fmt.Sprint("pipe", slot)), os.O_RDWR, 0); err != nil {
			return a, err
		}
		defer pipes[i].Close()
	}
	for end := time.Now().Add(time.Duration(c.Len) * time.Millisecond); time.Now().Before(end); a.N++ {
		if err = r.step(pipes[0], pipes[1]); err != nil {
			return answer{N: a.N, Data: []byte(err.Error())}, nil
		}
	}
	return a, nil
}

func (r *scribe) open(lock string) (err error) {
	for i := range r.files {
		for how, flags := range []int{0, unix.O_DIRECT} {
			if r.files[i][how], err = unix.Open(fmt.Sprint("records", i), unix.O_RDWR|unix.O_CREAT|flags,
				0o644); err != nil {
				return err
			}
		}
	}
	r.lock, err = unix.Open(lock, unix.O_RDWR|unix.O_CREAT, 0o644)
	return err
}

func (r *scribe) close() {
	for _, f := range r.files {
		_, _ = unix.Close(f[0]), unix.Close(f[1])
	}
	_ = unix.Close(r.lock)
}

// step writes or reads a record, or updates the ordered records if the process has the token.
func (r *scribe) step(in, out *os.File) error {
	file, at := r.rng.IntN(recordFiles), r.rng.IntN(recordsEach)
	if at < firstOrdered && r.rng.IntN(2) == 0 {
		_, err := r.write(file, at)
		return err
	}
	if _, err := r.read(file, at); err != nil {
		return err
	}
	var t token
	_ = in.SetReadDeadline(time.Now().Add(50 * time.Microsecond))
	if err := binary.Read(in, binary.LittleEndian, &t); errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	} else if err != nil {
		return err
	}
	for range 4 {
		file, at := r.rng.IntN(recordFiles), firstOrdered+r.rng.IntN(recordsEach-firstOrdered)
		want := t[file][at]
		got, err := r.read(file, at)
		for tries := 0; err == nil && r.short && got != want && tries < 100; tries++ {
			got, err = r.read(file, at) // see doc/reference/semantics.md about the size that the kernel caches
		}
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("record %d of file %d is %v (short read: %v), but %v was written last", at, file,
				got, r.short, want)
		}
		if t[file][at], err = r.write(file, at); err != nil {
			return err
		}
	}
	return binary.Write(out, binary.LittleEndian, &t)
}

// locked keeps other processes of this mount from accessing a record: the kernel of one mount
// lets a read see a part of a write, as for every file system. Other mounts do not take this
// lock.
func (r *scribe) locked(mode int16, file, at int, fn func() error) error {
	l := unix.Flock_t{Type: mode, Start: int64(file*recordsEach + at), Len: 1}
	if err := unix.FcntlFlock(uintptr(r.lock), unix.F_OFD_SETLKW, &l); err != nil {
		return err
	}
	err := fn()
	l.Type = unix.F_UNLCK
	return errors.Join(err, unix.FcntlFlock(uintptr(r.lock), unix.F_OFD_SETLK, &l))
}

func (r *scribe) write(file, at int) (stamp, error) {
	r.n++
	s := stamp{r.writer, r.n}
	b := s.record()
	return s, r.locked(unix.F_WRLCK, file, at, func() error {
		n, err := unix.Pwrite(r.files[file][r.rng.IntN(2)], b, int64(at)*recordLen)
		if err == nil && n != len(b) {
			err = io.ErrShortWrite
		}
		return err
	})
}

// read returns the stamp of a record. It checks that the record is complete and not older than
// the one that was read there before.
func (r *scribe) read(file, at int) (s stamp, err error) {
	b := make([]byte, recordLen)
	err = r.locked(unix.F_RDLCK, file, at, func() error {
		n, err := unix.Pread(r.files[file][r.rng.IntN(2)], b, int64(at)*recordLen)
		r.short = n < recordLen
		return err
	})
	if err != nil || len(bytes.Trim(b, "\x00")) == 0 {
		return s, err
	}
	s = stamp{binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:])}
	if !bytes.Equal(b, s.record()) {
		return s, fmt.Errorf("record %d of file %d is a mix: % x", at, file, b)
	}
	seen := r.seen[[2]int{file, at}]
	if seen == nil {
		seen = map[uint32]uint32{}
		r.seen[[2]int{file, at}] = seen
	}
	if old := seen[s.Writer]; s.N < old {
		return s, fmt.Errorf("record %d of file %d went back from number %d of process %d to %d", at,
			file, old, s.Writer, s.N)
	}
	seen[s.Writer] = s.N
	return s, nil
}

// record is the 512 bytes of a stamp.
func (s stamp) record() []byte {
	b := binary.LittleEndian.AppendUint32(make([]byte, 0, recordLen), s.Writer)
	b = binary.LittleEndian.AppendUint32(b, s.N)
	for len(b) < recordLen {
		b = binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b[len(b)-8:]))
	}
	return b
}

// recordTime is short because errors occur while the files grow.
const recordTime = 500 * time.Millisecond

// TestRecords lets processes on all mounts write and read the same records at once.
func TestRecords(t *testing.T) {
	seed, _ := Seeded(t)
	w := newCrew(t, NewCluster(t, 3), 2)
	steps, times := int64(0), 6*Rounds(t)
	for round := range times {
		Within(t, w.nodes, recordTime+stormLimit, func() { steps += w.records(t, round, int(seed)) })
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	t.Logf("campaign: records written from all mounts: seed %d, 6 processes on 3 mounts, %d times %v, %d steps", seed,
		times, recordTime, steps)
}

// records is one round with new files, pipes and a new token.
func (w *crew) records(t *testing.T, round, seed int) (steps int64) {
	dir, name := t.TempDir(), fmt.Sprint("records", round)
	for i := range w.hands {
		NoError(t, "mkfifo", unix.Mkfifo(filepath.Join(dir, fmt.Sprint("pipe", i)), 0o600))
	}
	first, err := os.OpenFile(filepath.Join(dir, "pipe0"), os.O_RDWR, 0)
	if err != nil {
		t.Error(err)
		return 0
	}
	defer first.Close()
	NoError(t, "token", binary.Write(first, binary.LittleEndian, &token{}))
	if !w.enter(t, name) {
		return 0
	}
	for by, a := range w.all(t, func(by int) call {
		return call{
			Kind: "records", By: by, Path: dir, Name: fmt.Sprint("locks", by%len(w.nodes)), Slot: by,
			Into: (by + 1) % len(w.hands), Off: seed + round*100 + by, Len: int(recordTime.Milliseconds()),
		}
	}) {
		if steps += a.N; len(a.Data) > 0 {
			t.Errorf("process %d after %d steps: %s", by, a.N, a.Data)
		}
	}
	w.clear(t, name, round%len(w.hands))
	return steps
}
