// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/base/syncs"
)

// A server fences a mount 19 s after its last message, at the earliest. So a mount is not fenced
// if it sent a request less than leaseTime ago that was answered since, and what it writes now
// arrives before it can be fenced. When the lease has expired, writes wait until a server
// answers. That limits the damage if an administrator wrongly confirms that a mount is fenced;
// correctness does not depend on it. doc/design/fencing.md has the whole argument.
//
// The server in the same process would always answer. While it runs, the mount and the server
// instead rely on a leaderLease.
var (
	leaseTime    = syncs.Scaled(15 * time.Second)
	leaseRenewal = syncs.Scaled(5 * time.Second)
)

const (
	freshTime    = time.Millisecond // a write relies on a check of this age
	leaderTime   = 200 * time.Millisecond
	replacedPoll = 10 * time.Millisecond // while a replaced server ends
)

// lease says until when a mount may write. It has expired until it is renewed for the first time.
type lease struct {
	now    func() time.Duration // see [Host]
	until  atomic.Int64         // of now
	seen   atomic.Int64         // when a write last found it valid, by the process's clock, which costs no system call
	wanted chan struct{}        // of capacity 1: a write waits for a renewal

	mu      sync.Mutex
	renewed chan struct{} // +checklocks:mu; closed and replaced at each renewal
	void    time.Duration // +checklocks:mu; requests sent before do not renew the lease
}

func (l *lease) init(now func() time.Duration) {
	l.now, l.wanted, l.renewed = now, make(chan struct{}, 1), make(chan struct{})
}

func (l *lease) valid() bool { return int64(l.now()) < l.until.Load() }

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
	select {
	case l.wanted <- struct{}{}:
	default:
	}
}

// renew extends the lease after a server answered a request that was sent at the time.
func (l *lease) renew(asked time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if asked < l.void {
		return
	}
	l.until.Store(int64(asked + leaseTime))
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
	l.mu.Lock()
	defer l.mu.Unlock()
	l.void = l.now()
	if l.until.Load() != 0 {
		l.until.Store(1) // 0: no server ever accepted the mount
	}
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

	turn  chan struct{} // of capacity 1; full while read runs, which may sleep, so fake time needs a channel
	until atomic.Int64  // of now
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
// server ends, its metadata writes are refused, not held back, since its end waits for them.
func (m *Mount) mayWrite(dev *fencedDevice, ops []block.Op) error {
	meta := dev == m.dev.meta
	if meta && ops[0].Off < int64(format.FirstMetaBlkno)<<format.LargeShift || m.lease.fresh() {
		return nil
	}
	at := time.Since(began)
	for check := m.runner.leaderCheck(); check != nil; check = m.runner.leaderCheck() {
		err := check()
		if err == nil {
			m.lease.markAllowed(at)
			return nil
		}
		if meta {
			return err
		}
		select {
		case <-m.ctx.Done():
			return nil // the device is shut off
		case <-time.After(replacedPoll):
		}
	}
	if !m.lease.valid() {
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
	at, until := time.Since(began), &m.lease.until
	if m.runner.leaderCheck() != nil {
		until = &m.runner.lease.Load().until
	}
	if int64(m.lease.now()) >= until.Load() {
		return false
	}
	m.lease.markAllowed(at)
	return true
}

// leaseLoop keeps the lease valid, and detects that this mount was fenced.
func (m *Mount) leaseLoop() {
	limit := leaseTime
	for silent := false; ; {
		if !silent && !m.lease.valid() {
			limit = time.Second // this process or its host slept: the volume may have dropped the mount
		}
		asked := m.lease.now()
		ctx, cancel := context.WithTimeout(m.ctx, limit)
		err := m.askServer(ctx, func(ctx context.Context) error {
			_, err := m.client.Load().GetLastSeq(ctx)
			return err
		})
		cancel()
		pause := time.Second
		switch {
		case m.ctx.Err() != nil || errors.Is(err, syscall.ECONNABORTED):
			return
		case errors.Is(err, errForgotten):
			m.endFenced()
			return
		case err == nil:
			m.lease.renew(asked)
			pause = leaseRenewal
		}
		valid := m.lease.valid()
		if err == nil && !valid {
			continue // the answer is too old, the next one will not be
		}
		switch {
		case valid && silent:
			m.log.Info("a server answers again")
		case !valid && !silent:
			m.log.Warn("no server answers: writes wait until one does; see scoutfs quorum-status", "err", err)
		}
		limit = min(2*limit, leaseTime)
		silent = !valid
		if silent && m.wasFenced() {
			m.endFenced()
			return
		}
		select {
		case <-m.ctx.Done():
			return
		case <-m.lease.wanted:
		case <-time.After(pause):
		}
	}
}

// wasFenced reports whether the volume's list of mounts lacks this mount although it did not
// unmount.
func (m *Mount) wasFenced() bool { return !m.leaving.Load() && m.isForgotten() }

// endFenced stops all I/O after the volume has dropped this mount: the mount's blocks may be in
// use by other mounts.
func (m *Mount) endFenced() { m.endAsFenced("the volume's list of mounts lacks it") }

func (m *Mount) endAsFenced(why string) {
	m.fencedOnce.Do(func() {
		m.log.Error("this mount was fenced: " + why + "; mount again")
		m.shutOff()
		close(m.fenced)
	})
}

// Fenced is closed when this mount has found out that it was fenced. All its I/O is stopped by
// then; the caller should call Abort.
func (m *Mount) Fenced() <-chan struct{} { return m.fenced }
