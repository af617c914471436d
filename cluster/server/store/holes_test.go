// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store_test

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"scoutfs/block"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// sparseDisk knows which blocks of a disk take space. A hole reads as zeros, also after a power
// cut.
type sparseDisk struct {
	disk *simdisk.Disk
	mu   sync.Mutex
	has  []bool // guarded by mu
}

func newSparseDisk(d *simdisk.Disk) *sparseDisk {
	f := &sparseDisk{disk: d, has: make([]bool, d.Size()>>format.LargeShift)}
	d.OnWrite(func(op simdisk.FaultOp) { f.fill(uint64(op.Off >> format.LargeShift)) })
	return f
}

func (f *sparseDisk) fill(blocks ...uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range blocks {
		f.has[b] = true
	}
}

// count returns how many of the blocks take space.
func (f *sparseDisk) count(blocks []uint64) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range blocks {
		if f.has[b] {
			n++
		}
	}
	return n
}

func (f *sparseDisk) NextData(off int64) (start, end int64, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := int64(len(f.has))
	for start = off >> format.LargeShift; start < last && !f.has[start]; {
		start++
	}
	for end = start; end < last && f.has[end]; {
		end++
	}
	return start << format.LargeShift, end << format.LargeShift, nil
}

func (f *sparseDisk) Trim(off, n int64) error {
	zeros := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(zeros)
	clear(zeros)
	for at := off; at < off+n; at += format.LargeSize {
		if err := block.WriteFlushAt(f.disk, zeros, at); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.has[off>>format.LargeShift : (off+n)>>format.LargeShift])
	return nil
}

// Freed blocks become holes in the second pass, unless they are few, pinned or in use again, or the
// server may not write.
func TestPuncher(t *testing.T) {
	v := newVolume(t, 30000)
	f := newSparseDisk(v.meta)
	var isReplaced atomic.Bool
	errReplaced := errors.New("replaced")
	s, stop := v.start(store.Options{Check: func() error {
		if isReplaced.Load() {
			return errReplaced
		}
		return nil
	}})
	b, p := &borrower{t: t, s: s}, &store.Puncher{Store: s, File: f, Keep: 500}
	free := func(n int) []uint64 {
		freed := slices.Clone(b.used[len(b.used)-n:])
		b.free(n)
		for range 2 { // these commits turn the blocks into free extents
			must(t, s.Update(t.Context(), put(s, 1)))
		}
		return freed
	}
	pass := func(what string, blocks []uint64, want int) {
		t.Helper()
		must(t, p.Pass(t.Context()))
		if got := f.count(blocks); got != want {
			t.Errorf("%s: %d blocks take space, want %d", what, got, want)
		}
		if got := f.count(b.used); got != len(b.used) {
			t.Fatalf("%s: %d blocks in use are holes", what, len(b.used)-got)
		}
	}
	f.fill(b.borrow(4000)...)

	first := free(600)
	pass("marked", first, 600)
	pass("fewer than twice Keep", first, 600)
	second := free(600)
	pass("twice Keep", slices.Concat(first, second), 600)

	pin := b.pin()
	third := free(1200)
	pass("pinned", slices.Concat(second, third), 1800)
	pin.Drop()
	isReplaced.Store(true)
	if err := p.Pass(t.Context()); !errors.Is(err, errReplaced) || f.count(second) != 600 {
		t.Errorf("a replaced server leaves %d of 600 blocks: %v", f.count(second), err)
	}
	isReplaced.Store(false)
	pass("after the pin", slices.Concat(second, third), 1200)

	for !slices.Contains(b.used, third[0]) { // a marked block is used again
		f.fill(b.borrow(100)...)
	}
	p.Keep = 1
	pass("used again", third[:1], 1)
	b.free(len(b.used))
	stop()
	v.check(v.meta)
}
