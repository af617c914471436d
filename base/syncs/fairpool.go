// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import "sync"

// This file divides a bounded resource among users, so that no user can take all of it.

// FairPool is an amount of which a user may hold at most as much as remains free. So the first user
// can take half of it, the second one half of the rest, and a user with small needs is refused only
// after many others have taken all that they could. The zero value has no room.
type FairPool struct {
	Size int

	mu    sync.Mutex
	held  map[uint32]int // keyed by user; guarded by mu
	total int            // guarded by mu
}

// Take gives n units to a user. It reports false if that would exceed the user's share.
func (p *FairPool) Take(user uint32, n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held[user]+n > p.Size-p.total-n {
		return false
	}
	if p.held == nil {
		p.held = make(map[uint32]int)
	}
	p.held[user] += n
	p.total += n
	return true
}

// Give returns units that a user has taken.
func (p *FairPool) Give(user uint32, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n == 0 {
		return
	}
	p.total -= n
	if p.held[user] -= n; p.held[user] == 0 {
		delete(p.held, user)
	}
}
