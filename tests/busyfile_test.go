// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Programs store to, truncate, write, read and stat one file without a pause, and one has the
// kernel read ahead more pages than it sends requests at once. Another mount still gets a file of
// the same lock group, for reading and for writing, and no store is lost.
func TestBusyFileLetsLockGo(t *testing.T) {
	nodes := newCluster(t, 2)
	a, b := nodes[0], nodes[1]
	const size = 16 << 20
	write(t, a.on("near"), "")
	f, err := os.Create(a.on("busy"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	noError(t, "truncate", f.Truncate(size))
	m, fd := mapFile(t, a.on("busy")), int(f.Fd())
	page := func() int64 { return 4096 * (1 + rand.Int64N(size/4096-1)) }
	var stored uint64
	loops := map[string]func() error{
		"store": func() error {
			if got := m.load(0); got != stored {
				t.Errorf("store %d has become %d", stored, got)
			}
			stored++
			m.store(0, stored)
			return nil
		},
		"truncate": func() error { return unix.Ftruncate(fd, size+rand.Int64N(size)) },
		"write":    func() error { _, err := unix.Pwrite(fd, make([]byte, 5000), page()); return err },
		"read":     func() error { _, err := unix.Pread(fd, make([]byte, 100), page()); return err },
		"stat":     func() error { return unix.Fstat(fd, new(unix.Stat_t)) },
		"prefetch": func() error { return unix.Fadvise(fd, page(), 4096, unix.FADV_WILLNEED) },
	}
	within(t, nodes, limit, func() {
		var stop atomic.Bool
		var started, stopped sync.WaitGroup
		for name, step := range loops {
			started.Add(1)
			stopped.Go(func() {
				ok := noError(t, name, step())
				started.Done()
				for ok && !stop.Load() {
					ok = noError(t, name, step())
				}
			})
		}
		started.Wait()
		began := time.Now()
		_, err := os.ReadFile(b.on("near"))
		noError(t, "read on the other mount", err)
		noError(t, "write on the other mount", os.WriteFile(b.on("near"), []byte("x"), 0o644))
		t.Logf("the other mount took %v", time.Since(began))
		stop.Store(true)
		stopped.Wait()
	})
}
