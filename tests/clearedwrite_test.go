// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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
	{"splice", spliceAgain},
}

func inParts(b []byte) [][]byte { return [][]byte{b[:7], nil, b[7:500], b[500:]} }

// spliceAgain repeats an interrupted call, since the daemon cannot look into the pipe.
func spliceAgain(fd int, b []byte, off int64) (int, error) {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		return 0, err
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	if _, err := unix.Write(pipe[1], b); err != nil {
		return 0, err
	}
	for {
		if n, err := unix.Splice(pipe[0], nil, fd, &off, len(b), 0); err != unix.EINTR {
			return int(n), err
		}
	}
}

// TestWriteAfterCutElsewhere: one mount cuts a file, and another one fills it again while it is
// being read there. That kernel clears the page behind the new end, with the write's data in it.
func TestWriteAfterCutElsewhere(t *testing.T) {
	near := newVolume(t).mount()
	far := near.furtherMount().mount()
	want := bytes.Repeat([]byte("0123456789abc"), 300)
	rounds := int(number(t, "SCOUTFS_ROUNDS", 8))
	for _, c := range writeCalls {
		t.Run(c.name, func(t *testing.T) {
			noError(t, "create", os.WriteFile(near.on(c.name), want, 0o644))
			fd := int(openLog(t, near.on(c.name), os.O_RDWR).Fd())
			repeat := func(call func() error) (stop func()) {
				return keepDoing(func() bool {
					time.Sleep(50 * time.Microsecond)
					return noError(t, "look", call())
				})
			}
			defer repeat(func() error {
				_, err := unix.Pread(fd, make([]byte, 10), 0)
				return err
			})()
			for round := range rounds {
				if round == rounds/2 {
					defer repeat(func() error { return unix.Fstat(fd, new(unix.Stat_t)) })()
				}
				off := int64(100 - round%2*50)
				_, err := unix.Seek(fd, off, 0)
				noError(t, "seek", err)
				noError(t, "truncate", os.Truncate(far.on(c.name), 100))
				_, err = c.write(fd, want[off:], off)
				noError(t, "write", err)
				if got, err := os.ReadFile(far.on(c.name)); !bytes.Equal(got, want) {
					t.Fatalf("round %d: %d bytes with %d zeros, %v", round, len(got), bytes.Count(got, []byte{0}), err)
				}
			}
		})
	}
	t.Logf("campaign: %d writes after a truncation on another mount", rounds*len(writeCalls))
}
