// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// Another mount empties a log to which a program appends without a pause. The writer's kernel goes
// on counting from the old size, and a reader there must not get zeros up to that size.
func TestLogEmptiedElsewhere(t *testing.T) {
	const oldSize = 1 << 30
	nodes := NewCluster(t, 2, "noatime")
	here, there := filepath.Join(nodes[0].Mnt, "log"), filepath.Join(nodes[1].Mnt, "log")
	log := newLog(t, here)
	w := log.writer
	defer keepAppending(t, w)()
	buf := make([]byte, 1<<20)
	Within(t, nodes, Limit, func() {
		for round := range 5 * Rounds(t) {
			NoError(t, "extend", unix.Ftruncate(int(w.Fd()), oldSize))
			NoError(t, "empty", unix.Truncate(there, 0))
			log.wantNoPageOfZeros(t, round, buf)
		}
	})
}

// wantNoPageOfZeros reads the start of the log into buf. Zeros inside the last page can have
// another cause, which TestExactBytes counts.
func (l *slowLog) wantNoPageOfZeros(t *testing.T, round int, buf []byte) {
	t.Helper()
	n, err := unix.Pread(int(l.reader.Fd()), buf, 0)
	if zeros := bytes.Count(buf[:max(n, 0)], []byte{0}); err != nil || zeros >= PageSize {
		t.Errorf("round %d: %d zeros in %d bytes: %v", round, zeros, n, err)
	}
}

// An append and 16 reads begin after another mount has cut their log, and before the daemon runs.
// The append may then wait for the pages of a read, and set a size that is too great afterwards.
func TestAppendWaitsForReadOfCutLog(t *testing.T) {
	const oldSize, cut = 8*PageSize + 100, 100
	nodes := newSlowPair(t, 30*time.Millisecond)
	log, fill := newLog(t, nodes[0].On("log")), bytes.Repeat([]byte{'x'}, oldSize)
	pid := nodes[0].PID()
	var reads logReads
	read := func() { reads.read(t, log.reader, make([]byte, oldSize)) }
	add := func(n int) {
		_, err := log.writer.Write(fill[:n])
		NoError(t, "append", err)
	}
	Within(t, nodes, Limit+time.Duration(Rounds(t))*10*time.Second, func() {
		for range 4 * Rounds(t) {
			NoError(t, "empty", log.writer.Truncate(0))
			add(oldSize)
			NoError(t, "cut", unix.Truncate(nodes[1].On("log"), cut))
			NoError(t, "stop", unix.Kill(pid, unix.SIGSTOP))
			var wg sync.WaitGroup
			wg.Go(func() { add(cut) })
			time.Sleep(10 * time.Millisecond)
			for range 16 {
				wg.Go(read)
			}
			time.Sleep(10 * time.Millisecond)
			NoError(t, "continue", unix.Kill(pid, unix.SIGCONT))
			wg.Wait()
			read()
		}
	})
	t.Logf("campaign: forced order: %d of %d reads get zeros", reads.wrong.Load(), reads.all.Load())
	if reads.wrong.Load() > 0 || reads.all.Load() == 0 {
		t.Error("want reads without zeros")
	}
}

// keepAppending writes lines without a pause until stop is called.
func keepAppending(t *testing.T, log *os.File) (stop func()) {
	var stopped atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for !stopped.Load() {
			if _, err := log.WriteString("a line\n"); err != nil {
				t.Error(err)
				return
			}
		}
	})
	return func() {
		stopped.Store(true)
		writer.Wait()
	}
}

// TestLogEmptiedBesideUpgradeAndKill: the daemon makes calls on its own mount to lower the size of
// such a log. These keep it neither from being upgraded nor from dying.
func TestLogEmptiedBesideUpgradeAndKill(t *testing.T) {
	nodes := NewCluster(t, 3, "noatime")
	v := Victim(t, nodes, false)
	for range Rounds(t) {
		// The reader opens the log for writing too, so that it uses the page cache.
		load := exec.Command("bash", "-ec", `exec 3>>$0; while echo a line >&3; do :; done &
			while truncate -s 1G $0 && truncate -s 0 $1 && head -c 1M <>$0 >/dev/null; do echo; done; wait`,
			v.On("log"), Leader(t, nodes).On("log"))
		progress, err := load.StdoutPipe()
		NoError(t, "start", errors.Join(err, load.Start()))
		Within(t, nodes, Limit, func() {
			for _, blow := range []func(){func() {
				testenv.Await(t, "an upgrade", func() bool { _, err := v.Upgrade(); return err == nil })
			}, v.Kill} {
				_, err := io.ReadFull(progress, make([]byte, 2))
				NoError(t, "the load", err)
				time.Sleep(rand.N(600 * time.Millisecond)) // a round can take that long
				blow()
			}
			_ = load.Wait() // its calls fail
		})
		v.Mount()
	}
}
