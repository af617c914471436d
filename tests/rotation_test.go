// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// Another mount empties a log to which a program appends without a pause. The writer's kernel goes
// on counting from the old size, and a reader there must not get zeros up to that size.
func TestLogEmptiedElsewhere(t *testing.T) {
	const oldSize = 1 << 30
	nodes := newCluster(t, 2, "noatime")
	here, there := filepath.Join(nodes[0].mnt, "log"), filepath.Join(nodes[1].mnt, "log")
	w, err := unix.Open(here, unix.O_CREAT|unix.O_WRONLY|unix.O_APPEND|unix.O_CLOEXEC, 0o644)
	noError(t, "open", err)
	defer unix.Close(w)
	r, err := unix.Open(here, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	noError(t, "open", err)
	defer unix.Close(r)
	var stop atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop.Store(true)
	writer.Go(func() {
		for !stop.Load() {
			if _, err := unix.Write(w, []byte("a line\n")); err != nil {
				t.Error(err)
				return
			}
		}
	})
	buf := make([]byte, 1<<20)
	within(t, nodes, limit, func() {
		for round := range 5 * rounds(t) {
			noError(t, "extend", unix.Ftruncate(w, oldSize))
			noError(t, "empty", unix.Truncate(there, 0))
			// Zeros inside the last page can have another cause, which TestExactBytes counts.
			n, err := unix.Pread(r, buf, 0)
			if zeros := bytes.Count(buf[:max(n, 0)], []byte{0}); err != nil || zeros >= pageSize {
				t.Errorf("round %d: %d zeros in %d bytes: %v", round, zeros, n, err)
			}
		}
	})
}
