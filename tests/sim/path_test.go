// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"math/rand/v2"
	"sync"
	"time"

	"scoutfs/base/syncs"
)

// diskTime is how long the way to a disk, or back, takes at most when nothing is wrong.
const diskTime = 200 * time.Microsecond

// path is how a host reaches the disks. It never changes: hosts get another one.
type path struct {
	slow  time.Duration // the way there, or back, takes at most so long
	fails int           // percent of operations that fail; half of them are done
	until time.Time     // the host is paused: nothing passes before
}

// dice are random numbers for many goroutines.
type dice struct {
	mu  sync.Mutex
	rng *rand.Rand
}

func (d *dice) roll(n int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.IntN(n)
}

func (d *dice) perm(n int) []int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.rng.Perm(n)
}

// travel waits for as long as the way to a disk takes now, or the process lives. Without
// the mutexes that fake time needs it takes none.
func (p *process) travel() {
	if !syncs.FakeTime {
		return
	}
	way := p.h.path.Load()
	d := time.Duration(p.h.dice.roll(int(way.slow)))
	p.sleep(d)
	for wait := time.Until(p.h.path.Load().until); wait > 0; wait = time.Until(p.h.path.Load().until) {
		if !p.sleep(wait) {
			return
		}
	}
}

// sleep returns false if the process was killed.
func (p *process) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-p.ctx.Done():
		return false
	}
}

// fails decides about one operation: whether it is lost on its way, or its answer is.
func (h *host) fails() (lost, unheard bool) {
	n := h.path.Load().fails
	if n == 0 || h.dice.roll(100) >= n {
		return false, false
	}
	lost = h.dice.roll(2) == 0
	return lost, !lost
}

// setPath changes for some time how the host reaches the disks.
func (h *host) setPath(way path, last time.Duration) {
	if way.slow == 0 {
		way.slow = diskTime
	}
	h.path.Store(&way)
	time.AfterFunc(last, func() { h.path.CompareAndSwap(&way, &path{slow: diskTime}) })
}

// pause keeps everything of a host back for some time: then it goes out, unless the host
// was killed.
func (h *host) pause(last time.Duration) {
	until := time.Now().Add(last)
	if until.After(h.c.held) {
		h.c.held = until
	}
	h.c.paused.Store(true)
	h.setPath(path{until: until}, last)
	held := normal
	held.Until = until
	h.links(held, held, last)
}
