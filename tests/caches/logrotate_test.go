// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/bench/measure"
	. "scoutfs/tests/harness"
)

// newSlowPair mounts a volume twice, on a data device that takes a time for each request.
func newSlowPair(t *testing.T, delay time.Duration) []*Volume {
	nodes := FormatCluster(t, 2, "127.0.0")
	v, dir := nodes[0], OpenDir(t)
	ready, served := make(chan struct{}), make(chan error, 1)
	go func() { served <- measure.ServeSlowDisks(dir, []string{v.Data}, delay, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-served:
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	v.Data = filepath.Join(dir, filepath.Base(v.Data))
	v.Loops()
	nodes[1].Meta, nodes[1].Data = v.Meta, v.Data
	MountAll(nodes)
	return nodes
}

// keepLogging appends bursts of lines until stop is called. Without the pauses between them, the
// log would grow faster than another host can copy it.
func keepLogging(t *testing.T, log *os.File) (stop func()) {
	line := strings.Repeat("x", 99) + "\n"
	return keepDoing(func() bool {
		if rand.N(10) == 0 {
			time.Sleep(5 * time.Millisecond)
		}
		_, err := log.WriteString(line)
		return NoError(t, "append", err)
	})
}

// logReads counts the reads of a log, in which no program writes a zero.
type logReads struct{ all, wrong atomic.Int64 }

// keepReading reads the first n bytes of a log again and again, until stop is called.
func (c *logReads) keepReading(t *testing.T, log *os.File, n int) (stop func()) {
	buf := make([]byte, n)
	return keepDoing(func() bool {
		time.Sleep(rand.N(400 * time.Microsecond))
		return c.read(t, log, buf)
	})
}

func (c *logReads) read(t *testing.T, log *os.File, buf []byte) (ok bool) {
	n, err := unix.Pread(int(log.Fd()), buf, 0)
	if n > 0 {
		c.all.Add(1)
	}
	if zeros := bytes.Count(buf[:max(n, 0)], []byte{0}); zeros > 0 {
		c.wrong.Add(1)
		t.Logf("read %d has %d zeros in %d bytes", c.all.Load(), zeros, n)
	}
	return NoError(t, "read", err)
}

// In the next two tests a service appends to its log, 16 programs on the same host read it through
// the page cache, and another host empties it. Nothing forces an order.

// TestLogrotateElsewhere has the real logrotate copy and truncate a log that is read as a whole.
func TestLogrotateElsewhere(t *testing.T) {
	config := filepath.Join(OpenDir(t), "config")
	cutBesideReaders(t, 1<<20, func(log string) {
		Write(t, config, log+" {\ncopytruncate\nrotate 1\n}\n")
		out, err := Command(Limit, "logrotate", "--force", "--state", config+".state", config)
		NoError(t, out, err)
		rotated, err := os.ReadFile(log + ".1")
		if err != nil || bytes.IndexByte(rotated, 0) >= 0 {
			t.Errorf("the rotated log has %d zeros: %v", bytes.Count(rotated, []byte{0}), err)
		}
	})
}

// TestLogCutElsewhere has readers of the first lines, which meet each cut many times.
func TestLogCutElsewhere(t *testing.T) {
	cutBesideReaders(t, 200, func(log string) { NoError(t, "truncate", unix.Truncate(log, 0)) })
}

// cutBesideReaders counts the reads of length bytes that get zeros. The kernel's own race can cause
// some, so only a campaign makes enough cuts to judge their rate.
func cutBesideReaders(t *testing.T, length int, cut func(log string)) {
	const (
		readers          = 16
		cutsToJudge      = 400
		cutsForEachWrong = 100
	)
	nodes := newSlowPair(t, 5*time.Millisecond)
	log, cuts := nodes[0].On("log"), 5*Rounds(t)
	var reads logReads
	Within(t, nodes, Limit+time.Duration(cuts)*5*time.Second, func() {
		for range readers { // before the writer, so that they use the page cache
			defer reads.keepReading(t, openLog(t, log, os.O_CREATE|os.O_RDONLY), length)()
		}
		defer keepLogging(t, openLog(t, log, os.O_WRONLY|os.O_APPEND))()
		for range cuts {
			time.Sleep(200 * time.Millisecond)
			cut(nodes[1].On("log"))
		}
	})
	wrong := int(reads.wrong.Load())
	t.Logf("campaign: %d of %d reads get zeros, in %d cuts", wrong, reads.all.Load(), cuts)
	for _, name := range []string{"correction", "own_call", "clear", "page", "append_pause"} {
		t.Logf("the limit %s has expired %d times", name, nodes[0].Counter("kernel_"+name+"_expired"))
	}
	if reads.all.Load() == 0 {
		t.Error("no read has got any data")
	}
	if cuts >= cutsToJudge && wrong > cuts/cutsForEachWrong {
		t.Errorf("want at most one wrong read in %d cuts", cutsForEachWrong)
	}
}
