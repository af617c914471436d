// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// Programs store to, truncate, write, read and stat one file without a pause, and one has the
// kernel read ahead more pages than it sends requests at once. Another mount still gets a file of
// the same lock group, for reading and for writing, and no store is lost.
func TestBusyFileLetsLockGo(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	const size = 16 << 20
	Write(t, a.On("near"), "")
	f, err := os.Create(a.On("busy"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	NoError(t, "truncate", f.Truncate(size))
	m, fd := mapFile(t, a.On("busy")), int(f.Fd())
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
	Within(t, nodes, Limit, func() {
		var stop atomic.Bool
		var started, stopped sync.WaitGroup
		for name, step := range loops {
			started.Add(1)
			stopped.Go(func() {
				ok := NoError(t, name, step())
				started.Done()
				for ok && !stop.Load() {
					ok = NoError(t, name, step())
				}
			})
		}
		started.Wait()
		began := time.Now()
		_, err := os.ReadFile(b.On("near"))
		NoError(t, "read on the other mount", err)
		NoError(t, "write on the other mount", os.WriteFile(b.On("near"), []byte("x"), 0o644))
		t.Logf("the other mount took %v", time.Since(began))
		stop.Store(true)
		stopped.Wait()
	})
}
