// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/txn"
)

// streakGap is the longest time between two failures of a streak. Commits are repeated every 2 s.
const streakGap = 10 * time.Second

// failures records for how long a device has failed. Each kind of request has its own streak, since
// a device may refuse only one kind: a commit then fails for ever, although most of its requests
// succeed.
type failures struct {
	reads, writes streak
	// commits covers a device that fails for some blocks only. It lasts while the mount's commits
	// fail and the device reports errors.
	commits streak

	probing atomic.Bool
}

// streak is a series of failures without a success between them.
type streak struct {
	active atomic.Bool // spares a success the mutex

	mu          sync.Mutex
	first, last time.Time // guarded by mu
}

func (f *failures) of(write bool) *streak {
	if write {
		return &f.writes
	}
	return &f.reads
}

func (f *failures) longest() time.Duration {
	return max(f.reads.length(), f.writes.length(), f.commits.length())
}

// isRecent reports whether any request failed less than streakGap ago.
func (f *failures) isRecent() bool {
	return f.reads.isRecent() || f.writes.isRecent()
}

// note records the result of a request.
func (s *streak) note(failed bool) {
	if !failed {
		if s.active.Load() {
			s.active.Store(false)
		}
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if !s.active.Swap(true) || now.Sub(s.last) >= streakGap {
		s.first = now
	}
	s.last = now
}

// isRecent reports whether a request failed less than streakGap ago, also if others succeeded
// since.
func (s *streak) isRecent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.last) < streakGap
}

// length is the time from the first failure to the last one, and 0 if the streak is over.
func (s *streak) length() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.active.Load() || time.Since(s.last) >= streakGap {
		return 0
	}
	return s.last.Sub(s.first)
}

// watchFailures is called for each device every stallPoll. After a failed read it reads the super
// block: a program that keeps reading one bad sector must not make the device count as failed.
func (m *Mount) watchFailures(d *fencedDevice) {
	f := &d.failures
	f.commits.note(f.isRecent() && metricsOf(m.engine.Load(), (*txn.Engine).IsFailing))
	if !f.reads.active.Load() || f.probing.Swap(true) {
		return
	}
	m.loops.Go(func() {
		defer f.probing.Store(false)
		buf := block.AlignedBuf(format.SmallSize)
		defer block.FreeBuf(buf)
		_ = block.ReadAt(d, buf, block.SuperOff) // the device notes the result
	})
}
