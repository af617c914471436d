// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// One mount shortens or extends a file, then another one reads it, whose kernel uses its cached
// size. Meanwhile a third mount takes the lock away again and again, so that the kernel distrusts
// the answers with the new size.
func TestSizesWhileLocksMove(t *testing.T) {
	nodes := NewCluster(t, 3, NoTurns)
	a, b, c := nodes[0], nodes[1], nodes[2]
	NoError(t, "write", os.WriteFile(a.On("f"), nil, 0o644))
	NoError(t, "write", os.WriteFile(a.On("other"), nil, 0o644))
	f, err := os.Open(a.On("f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	Within(t, nodes, 2*CoherenceLimit, func() {
		stop := make(chan struct{})
		var wg sync.WaitGroup
		defer wg.Wait()
		defer close(stop)
		wg.Go(func() {
			for mode := uint32(0o600); ; mode ^= 0o44 {
				select {
				case <-stop:
					return
				case <-time.After(time.Duration(rand.IntN(3000)) * time.Microsecond):
					NoError(t, "chmod", unix.Chmod(c.On("other"), mode))
				}
			}
		})
		shorter, longer, n := 0, 0, 0
		_, rng := Seeded(t)
		buf := make([]byte, 1<<17)
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); n++ {
			size := rng.IntN(100_000)
			NoError(t, "truncate", os.Truncate(b.On("f"), int64(size)))
			off := rng.IntN(2) * rng.IntN(size+1)
			got, err := unix.Pread(int(f.Fd()), buf, int64(off))
			NoError(t, "read", err)
			if got > size-off {
				longer++
			} else if got < size-off {
				shorter++
			}
		}
		if shorter+longer > 0 {
			t.Errorf("of %d reads, %d ended before the end of the file and %d behind it", n, shorter, longer)
		}
		t.Log(n, "reads")
	})
}
