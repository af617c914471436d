// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/host/process"
)

// memory is room for the data of one request: MaxWrite bytes that start at a
// page boundary.
type memory struct {
	b     []byte
	given bool // b came from Options.Buffer

	room   []byte // the mapping that begins with b, if that can become a huge page: see streams.go
	isHuge bool
}

// arena hands out memory: some that was given, which is probably pinned, and any
// amount that is only mapped and touched as far as requests need it.
type arena struct {
	buffer func(n int) []byte
	free   func([]byte)
	left   atomic.Int32 // pieces that may still be asked for
	share  int          // how many given pieces the queue of one CPU may have
}

func newArena(buffer func(n int) []byte, free func([]byte)) *arena {
	a := &arena{buffer: buffer, free: free}
	if buffer != nil {
		n := min(max(8, 2*runtime.NumCPU()), 32)
		a.left.Store(int32(n))
		a.share = max(n/runtime.NumCPU(), 1)
	}
	return a
}

// take returns given memory if there is some left.
func (a *arena) take() memory {
	if m, ok := a.takeGiven(); ok {
		return m
	}
	return memory{b: mapped(MaxWrite)}
}

func (a *arena) takeGiven() (m memory, ok bool) {
	if a.left.Add(-1) < 0 {
		a.left.Add(1)
		return m, false
	}
	return memory{b: a.buffer(MaxWrite), given: true}, true
}

func (a *arena) giveBack(m memory) {
	if m.given {
		a.free(m.b)
		a.left.Add(1)
		return
	}
	_ = unix.Munmap(m.b) // refuses memory that is not mapped
	process.UnmapFixed(m.b)
}

// slabSize is how much of a slab is mapped at once.
const slabSize = 64 << 10

// slab hands out pieces of shortSize bytes.
type slab struct {
	mu   sync.Mutex
	all  [][]byte // guarded by mu
	left []byte   // the unused rest of the last element of all; guarded by mu
}

func (s *slab) take() (piece []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.left) == 0 {
		s.left = entryMemory(slabSize)
		s.all = append(s.all, s.left)
	}
	piece, s.left = s.left[:shortSize:shortSize], s.left[shortSize:]
	return piece
}

// free gives all pieces back.
func (s *slab) free() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.all {
		process.UnmapFixed(m)
	}
	s.all, s.left = nil, nil
}

// entryMemory is mapped for memory that the kernel knows by its address, see [KeptRequest].
func entryMemory(n int) []byte {
	mem, err := process.MapFixed(n, unix.MAP_NORESERVE)
	if err != nil {
		return mapped(n)
	}
	return mem
}

func mapped(n int) []byte {
	mem, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return make([]byte, n) // works, only unaligned
	}
	return mem
}
