// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"sync"
	"sync/atomic"
	"time"
)

// Progress distinguishes a hanging device from a slow one. Its owner counts requests with
// [Progress.Begin] and [Progress.End], which cost a nanosecond or two, and calls
// [Progress.Stalled] every few seconds.
//
// It counts reads and writes separately: a device may complete reads while all writes hang.
// A long flush or a large batch is a single request, so a device may also report what the
// kernel has completed meanwhile, see [KernelCounter]. Failed writes are no progress.
type Progress struct {
	reads, writes flow
	kernel        KernelCounter // may be nil
}

// KernelCounter is a device that knows how much the kernel has completed on it, for any
// program. The numbers only have to change when something was.
type KernelCounter interface {
	KernelCompleted() (reads, writes uint64)
}

// flow is the requests of one kind.
type flow struct {
	begun, ended, failed atomic.Uint64
	lastFail             atomic.Int64 // the time of the last failure, in nanoseconds since clockStart

	mu        sync.Mutex
	good      uint64    // requests that had succeeded; guarded by mu
	completed uint64    // the kernel's count of completed I/O at the last look; guarded by mu
	since     time.Time // the last time with progress, or with nothing to do; guarded by mu
}

var clockStart = time.Now()

// failMemory is for how long a failed write counts as pending: commits are repeated every 2 s.
const failMemory = 10 * time.Second

// NewProgress returns the progress of a device on which nothing was done yet.
func NewProgress(d Device) *Progress {
	p := &Progress{}
	p.kernel, _ = d.(KernelCounter)
	return p
}

// Staller is a device that knows for how long it has made no progress, see [Progress.Stalled].
type Staller interface {
	Stalled() time.Duration
}

// Stalled is for how long d has made no progress, 0 if it does not know.
func Stalled(d Device) time.Duration {
	if s, ok := d.(Staller); ok {
		return s.Stalled()
	}
	return 0
}

func (p *Progress) flow(write bool) *flow {
	if write {
		return &p.writes
	}
	return &p.reads
}

// Begin counts a request that goes to the device. A flush is a write.
func (p *Progress) Begin(write bool) { p.flow(write).begun.Add(1) }

// End counts its completion.
func (p *Progress) End(write bool, err error) {
	f := p.flow(write)
	if err != nil {
		f.failed.Add(1)
		f.lastFail.Store(int64(time.Since(clockStart)))
	}
	f.ended.Add(1)
}

// Cancel undoes Begin for a request that tells nothing about the device.
func (p *Progress) Cancel(write bool) { p.flow(write).begun.Add(^uint64(0)) }

// Waits reports whether requests are pending.
func (p *Progress) Waits() bool { return p.reads.waits() || p.writes.waits() }

// Stalled is for how long the device has had requests and completed none. It is 0 if there
// are none, or some progress since the last call: so it must be called every few seconds to
// notice a device that hangs.
func (p *Progress) Stalled() time.Duration {
	var reads, writes uint64
	if p.kernel != nil && p.Waits() {
		reads, writes = p.kernel.KernelCompleted()
	}
	return max(p.reads.stalled(reads, false), p.writes.stalled(writes, true))
}

// waits reports whether requests are pending.
func (f *flow) waits() bool {
	ended := f.ended.Load() // loading ended first keeps it from overtaking begun
	return f.begun.Load() != ended
}

func (f *flow) stalled(completed uint64, failures bool) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	failed := f.failed.Load()
	good := f.ended.Load() - min(failed, f.ended.Load())
	failing := failures && failed > 0 && time.Since(clockStart)-time.Duration(f.lastFail.Load()) < failMemory
	waits := f.waits()
	if waits && completed != f.completed || good != f.good || !waits && !failing || f.since.IsZero() {
		f.since = now
	}
	f.good, f.completed = good, completed
	return now.Sub(f.since)
}
