// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/fence/arbiter"
	"scoutfs/format"
	"scoutfs/quorum"
)

const (
	freshTime    = time.Millisecond // a write relies on a check of this age
	leaderTime   = 200 * time.Millisecond
	replacedPoll = 10 * time.Millisecond // the interval of checks while a replaced server ends
)

// lease holds the writes of a mount back after [arbiter.Machine.LeaseEnd], until a server answers.
// The server in the same process would always answer. While it runs, the mount and the server rely
// on a leaderLease instead.
type lease struct {
	arbiter *arbiter.Machine
	now     func() time.Duration // see [Host]
	seen    atomic.Int64         // when a write last found it valid, by the process's cheaper clock
	wanted  chan struct{}        // signals that a write waits for a renewal; capacity 1

	mu      sync.Mutex
	renewed chan struct{} // closed and replaced at each renewal; guarded by mu
}

func (l *lease) init(a *arbiter.Machine, now func() time.Duration) {
	*l = lease{arbiter: a, now: now, wanted: make(chan struct{}, 1), renewed: make(chan struct{})}
}

func (l *lease) valid() bool { return l.now() < l.arbiter.LeaseEnd() }

// fresh reports whether a write was allowed a moment ago.
func (l *lease) fresh() bool {
	seen := l.seen.Load()
	return seen > 0 && int64(time.Since(began))-seen < int64(freshTime)
}

// markAllowed records that a write was allowed at the time.
func (l *lease) markAllowed(at time.Duration) { l.seen.Store(int64(at)) }

// began is the zero of the process's clock.
var began = time.Now()

// requestRenewal makes the mount send a request to the server at once.
func (l *lease) requestRenewal() {
	syncs.Wake(l.wanted)
}

// renew extends the lease after a server answered a request that was sent at the time.
func (l *lease) renew(asked time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.arbiter.Renew(asked) {
		return
	}
	close(l.renewed)
	l.renewed = make(chan struct{})
}

// wait returns when the lease is valid, or done is closed.
func (l *lease) wait(done <-chan struct{}) {
	for {
		l.mu.Lock()
		renewed := l.renewed
		l.mu.Unlock()
		if l.valid() {
			return
		}
		l.requestRenewal()
		select {
		case <-done:
			return
		case <-renewed:
		}
	}
}

// expire ends the lease when the server of this mount has ended: its answers renewed the lease.
func (l *lease) expire() {
	l.arbiter.Expire(l.now())
	l.seen.Store(0)
	l.requestRenewal()
}

// leaderLease is the right of a leader to write, for [leaderTime] after it began to read the
// quorum blocks and found no other leader. One that was elected since then requests a fence of
// this mount 300 ms after its election at the earliest, so until then it writes nothing. The
// clock counts while the host sleeps. Each server has a lease of its own: its first check also
// waits for its FENCE record.
type leaderLease struct {
	now  func() time.Duration
	read func() error // reads the quorum blocks; returns an error if the server may not write

	turn  chan struct{} // held while read runs; read may sleep, so fake time rules out a mutex
	until atomic.Int64  // the value of now at which the lease ends
}

// check returns nil if the leader may write.
func (l *leaderLease) check() error {
	if int64(l.now()) < l.until.Load() {
		return nil
	}
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	at := l.now()
	if int64(at) < l.until.Load() {
		return nil
	}
	if err := l.read(); err != nil {
		return err
	}
	l.until.Store(int64(at + leaderTime))
	return nil
}

// mayWrite holds writes back while the mount has no valid lease. The writes of the quorum member
// and of super blocks have other safeguards and must not wait for a server. While a replaced
// server ends, its metadata writes are refused, not held back, since its end waits for them. So
// is its far spare, which would later replace one of the next leader.
func (m *Mount) mayWrite(dev *fencedDevice, ops []block.Op) error {
	meta := dev == m.dev.meta
	if meta && ops[0].Off < int64(format.FirstMetaBlkno)<<format.LargeShift || m.lease.fresh() {
		return nil
	}
	isFarSpare := !meta && farspare.IsAt(ops[0].Off)
	at := time.Since(began)
	for check := m.runner.leaderCheck(); check != nil; check = m.runner.leaderCheck() {
		err := check()
		if err == nil {
			m.lease.markAllowed(at)
			return nil
		}
		if meta || isFarSpare {
			return err
		}
		if !syncs.Sleep(m.ctx, replacedPoll) {
			return nil // the device is shut off
		}
	}
	if !m.lease.valid() {
		if isFarSpare {
			return quorum.ErrSuperseded
		}
		m.lease.wait(m.ctx.Done())
		return nil
	}
	m.lease.markAllowed(at)
	return nil
}

// hasLease reports whether mayWrite would allow a write of file data without reading or waiting.
func (m *Mount) hasLease() bool {
	if m.lease.fresh() {
		return true
	}
	at := time.Since(began)
	until := m.lease.arbiter.LeaseEnd()
	if m.runner.leaderCheck() != nil {
		until = time.Duration(m.runner.lease.Load().until.Load())
	}
	if m.lease.now() >= until {
		return false
	}
	m.lease.markAllowed(at)
	return true
}

// leaseLoop keeps the lease valid, and detects that this mount was fenced.
func (f *fencing) leaseLoop() {
	for {
		asked := f.m.lease.now()
		ctx, cancel := context.WithTimeout(f.m.ctx, f.arbiter.Ask(asked))
		err := f.m.askServer(ctx, func(ctx context.Context) error {
			_, err := f.m.client.Load().GetLastSeq(ctx)
			return err
		})
		cancel()
		switch {
		case f.m.ctx.Err() != nil || errors.Is(err, syscall.ECONNABORTED):
			return
		case errors.Is(err, errForgotten):
			f.endFenced()
			return
		case err == nil:
			f.m.lease.renew(asked)
		}
		next := f.arbiter.Asked(f.now(), err == nil)
		switch {
		case next.Changed && next.Silent:
			f.m.log.Warn("no server answers: writes wait until one does; see scoutfs quorum-status", "err", err)
		case next.Changed:
			f.m.log.Info("a server answers again")
		}
		if next.Silent && f.wasFenced() {
			f.endFenced()
			return
		}
		select {
		case <-f.m.ctx.Done():
			return
		case <-f.m.lease.wanted:
		case <-time.After(next.Pause):
		}
	}
}

// wasFenced reports whether the volume's list of mounts lacks this mount although it did not
// unmount.
func (f *fencing) wasFenced() bool { return !f.m.leaving.Load() && f.m.isForgotten() }

// endFenced stops all I/O after the volume has dropped this mount: the mount's blocks may be in
// use by other mounts.
func (f *fencing) endFenced() {
	f.m.endAsFenced("this mount was fenced: the volume's list of mounts lacks it; mount again")
}

func (m *Mount) endAsFenced(message string, args ...any) {
	m.fencedOnce.Do(func() {
		m.log.Error(message, args...)
		m.shutOff()
		close(m.fenced)
	})
}

// Fenced is closed when this mount has found out that it was fenced. All its I/O is stopped by
// then; the caller should call Abort.
func (m *Mount) Fenced() <-chan struct{} { return m.fenced }
