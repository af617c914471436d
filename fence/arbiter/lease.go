// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"time"

	"scoutfs/base/syncs"
)

// A server fences a mount 19 s after its last message, at the earliest. So a mount is not fenced if
// it sent a request less than LeaseTime ago that was answered since, and what it writes now arrives
// before it can be fenced. That limits the damage of a wrong confirmation, and correctness does not
// depend on it. See doc/design/fencing.md#the-lease.
var (
	LeaseTime    = syncs.Scaled(15 * time.Second)
	leaseRenewal = syncs.Scaled(5 * time.Second)
)

// Two ends of a lease that are always in the past.
const (
	neverAccepted = iota
	expired
)

type lease struct {
	void     time.Duration // requests that were sent before do not renew the lease
	patience time.Duration // how long the next request waits for its answer
	silent   bool          // the last request has left the mount without a lease
}

// LeaseEnd is the time from which the mount must hold its writes back.
func (m *Machine) LeaseEnd() time.Duration { return time.Duration(m.until.Load()) }

// WasAccepted reports whether any server has answered this mount.
func (m *Machine) WasAccepted() bool { return m.until.Load() != neverAccepted }

// Inherit is the event that this program continues a mount that a server has accepted.
func (m *Machine) Inherit() { m.until.Store(expired) }

// Renew is the event that a server has answered a request that was sent at a time. It reports
// whether the answer counts.
func (m *Machine) Renew(asked time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if asked < m.lease.void {
		return false
	}
	m.until.Store(int64(asked + LeaseTime))
	return true
}

// Expire is the event that the answers so far prove nothing: they came from this mount's own
// server, which has stopped, or another host has announced the death of this mount.
func (m *Machine) Expire(now time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lease.void = now
	if m.WasAccepted() {
		m.until.Store(expired)
	}
}

// Ask is the event that the mount asks for a renewal. It returns how long to wait for the answer.
func (m *Machine) Ask(now time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.lease.silent && now >= m.LeaseEnd() {
		m.lease.patience = time.Second // this process or its host slept: the volume may have dropped the mount
	}
	return m.lease.patience
}

// Renewal is what follows a request for a renewal.
type Renewal struct {
	Silent  bool          // no server answers: look whether the volume has dropped the mount
	Changed bool          // Silent has changed: log that
	Pause   time.Duration // how long to wait before the next request
}

// Asked is the event that a request for a renewal is over. [Machine.Renew] precedes it if there was
// an answer.
func (m *Machine) Asked(now time.Duration, answered bool) Renewal {
	m.mu.Lock()
	defer m.mu.Unlock()
	silent := now >= m.LeaseEnd()
	if answered && silent {
		return Renewal{} // the answer is too old, and the next one will not be
	}
	next := Renewal{Silent: silent, Changed: silent != m.lease.silent, Pause: time.Second}
	if answered {
		next.Pause = leaseRenewal
	}
	m.lease.silent = silent
	m.lease.patience = min(2*m.lease.patience, LeaseTime)
	return next
}
