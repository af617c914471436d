// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package pipeline

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// A connection to a cloud moves about 50 MiB/s in steps of 4 MiB, and a core can feed several.
	streamsPerCore    = 4
	minDefaultStreams = 16
	maxDefaultStreams = 128

	// streamMemory is enough for a stream to have a part, a range and a read of the device at once.
	streamMemory = 16 << 20
	minBudget    = 128 << 20
	memoryShare  = 8 // the budget is at most this fraction of the host's memory
)

// Host is what one process has for all its transfers. The zero value is a small host.
type Host struct {
	Cores  int
	Memory int64 // bytes; 0 if that is unknown

	used atomic.Int64 // the bytes in the buffers of all steps
}

// DefaultStreams returns the streams of a destination for which the policy sets none.
func (h *Host) DefaultStreams() int {
	return min(max(streamsPerCore*h.Cores, minDefaultStreams), maxDefaultStreams)
}

// Budget returns the bytes of memory for the streams of all destinations together.
func (h *Host) Budget(streams int) int64 {
	budget := max(int64(streams)*streamMemory, minBudget)
	if h.Memory > 0 {
		return min(budget, h.Memory/memoryShare)
	}
	return budget
}

// Used returns the bytes in the buffers of all steps.
func (h *Host) Used() int64 { return h.used.Load() }

func (h *Host) tryCharge(n, budget int64) bool {
	for {
		used := h.used.Load()
		if used+n > budget {
			return false
		}
		if h.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

// pools has a *sync.Pool of *[]byte for each result of roundUp.
var pools sync.Map

// roundUp leaves few sizes of buffers, so that they can be used again.
func roundUp(size int) int {
	const mib = 1 << 20
	if size > mib {
		return (size + mib - 1) &^ (mib - 1)
	}
	return 1 << bits.Len(uint(max(size, 1)-1))
}

func poolOf(size int) *sync.Pool {
	pool, ok := pools.Load(size)
	if !ok {
		pool, _ = pools.LoadOrStore(size, &sync.Pool{New: func() any { return new(newBuffer(size)) }})
	}
	return pool.(*sync.Pool)
}

// newBuffer asks for huge pages. The faults of small ones cost more than TLS does for their bytes.
func newBuffer(size int) []byte {
	b := make([]byte, size)
	if size >= hugePage {
		_ = unix.Madvise(b, unix.MADV_HUGEPAGE) // a kernel without them has small ones
	}
	return b
}

const hugePage = 2 << 20

func allocate(size int) *[]byte { return poolOf(roundUp(size)).Get().(*[]byte) }

func recycle(b *[]byte) { poolOf(len(*b)).Put(b) }
