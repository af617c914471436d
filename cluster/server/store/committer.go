// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"scoutfs/alloc"
	"scoutfs/base/syncs"
)

// room is how many blocks a transaction can still allocate, and free.
type room struct{ avail, freed int }

func (r room) least() int { return min(r.avail, r.freed) }

// committer admits changes to a commit and decides when that runs: when no change is
// being made and at least one waits for it. Changes that arrive while none is admitted
// queue up, and are admitted together when the commit ends.
// See doc/reference/protocol.md#server-commits.
type committer struct {
	mu        sync.Mutex
	holders   int            // changes between enter and leave; guarded by mu
	waiting   int            // changes that left and wait for the commit; guarded by mu
	running   bool           // guarded by mu
	rotate    bool           // a commit is needed to get room; guarded by mu
	rotations int            // such commits in a row; guarded by mu
	budget    int            // blocks that the holders of this batch may need; guarded by mu
	claimed   int            // blocks that they claimed beyond HoldBudget; guarded by mu
	first     room           // the room at the batch's first hold; guarded by mu
	now       room           // the room that was last reported; guarded by mu
	queue     []chan<- error // a channel of capacity 1 for each change that waits to enter; guarded by mu
	batch     *batch         // the open one; guarded by mu
	stop      error          // why no change is admitted any more; guarded by mu
	due       chan struct{}  // wakes the method next; capacity 1
	count     *Counters
}

// batch is one commit, for the changes that wait for it.
type batch struct {
	done chan struct{}
	err  error // valid when done is closed
}

func newBatch() *batch { return &batch{done: make(chan struct{})} }

func newCommitter(count *Counters) *committer {
	return &committer{batch: newBatch(), due: make(chan struct{}, 1), count: count}
}

// wakeLocked makes next look again.
func (c *committer) wakeLocked() {
	syncs.Wake(c.due)
}

// enter waits until the caller may change trees. It must call leave then.
func (c *committer) enter(ctx context.Context) error {
	c.mu.Lock()
	if c.stop != nil {
		defer c.mu.Unlock()
		return c.stop
	}
	if len(c.queue) == 0 && c.waiting == 0 && c.admitLocked() {
		c.mu.Unlock()
		return nil
	}
	turn := make(chan error, 1)
	c.queue = append(c.queue, turn)
	c.pumpLocked(nil)
	c.mu.Unlock()
	select {
	case err := <-turn:
		return err
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.queue)
	c.queue = slices.DeleteFunc(c.queue, func(q chan<- error) bool { return q == turn })
	if len(c.queue) < n {
		return ctx.Err()
	}
	return <-turn // it was our turn just now
}

// admitLocked admits one change if no commit is running and there is room for it and
// for the commit itself.
func (c *committer) admitLocked() bool {
	if c.running || c.rotate {
		return false
	}
	if c.holders == 0 && c.waiting == 0 {
		c.first = c.now
	}
	need := max(c.budget, (c.holders+2)*HoldBudget+c.claimed)
	if c.first.least() < need {
		return false
	}
	c.budget = need
	c.holders++
	c.rotations = 0
	c.count.ServerCommitHold.Add(1)
	return true
}

// claim lets a holder use n blocks more than its part, if the commit has them.
func (c *committer) claim(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.first.least() < c.budget+n {
		return false
	}
	c.budget += n
	c.claimed += n
	return true
}

// pumpLocked admits queued changes, if a commit has just ended or nothing is
// going on. If there is no room even for one it asks for a commit, which turns
// to the other lists. If that did not help, or failed with err, the first change fails.
func (c *committer) pumpLocked(err error) {
	if c.running || c.waiting > 0 || c.rotate {
		return
	}
	for len(c.queue) > 0 {
		if c.admitLocked() {
			c.answerLocked(nil)
			continue
		}
		if c.holders > 0 {
			return
		}
		if err == nil && c.rotations < maxRotations {
			c.rotations++
			c.rotate = true
			if c.first.avail < c.first.freed {
				c.count.AllocListAvailLo.Add(1)
			} else {
				c.count.AllocListFreedHi.Add(1)
			}
			c.wakeLocked()
			return
		}
		if err == nil {
			err = fmt.Errorf("server: metadata blocks for a commit: %w", alloc.ErrNoSpace)
		}
		c.answerLocked(err)
		c.rotations = 0
	}
}

// answerLocked admits the first change of the queue, or fails it with err.
func (c *committer) answerLocked(err error) {
	c.queue[0] <- err
	c.queue = slices.Delete(c.queue, 0, 1)
}

// leave ends what enter began. Without err it waits for the commit and returns
// its error. r is the room that is left.
func (c *committer) leave(r room, err error) error {
	c.mu.Lock()
	c.holders--
	c.now = r
	b := c.batch
	if err == nil {
		c.waiting++
		c.count.ServerCommitQueue.Add(1)
	}
	if c.holders == 0 {
		if c.waiting == 0 {
			c.budget, c.claimed = 0, 0
		}
		c.pumpLocked(nil)
		c.wakeLocked()
	}
	c.mu.Unlock()
	if err != nil {
		return err
	}
	<-b.done
	return b.err
}

// next waits until a commit is due and admits no more changes. ok is false when the
// committer was shut and the last change has left.
func (c *committer) next() (ok bool) {
	for range c.due {
		c.mu.Lock()
		if c.holders == 0 && c.stop != nil && !c.running {
			c.mu.Unlock()
			return false
		}
		if c.holders == 0 && (c.waiting > 0 || c.rotate) {
			c.running = true
			c.mu.Unlock()
			return true
		}
		c.mu.Unlock()
	}
	return false
}

// runAlone begins a commit for one change, which the caller makes and writes itself. It must call
// finish then. ok is false if any other change is under way, or if there is no room.
func (c *committer) runAlone() (ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stop != nil || c.running || c.rotate || c.holders+c.waiting+len(c.queue) > 0 || c.now.least() < 2*HoldBudget {
		return false
	}
	c.running, c.first, c.budget = true, c.now, 2*HoldBudget
	return true
}

// finish ends a commit: all changes that wait return err. r is the room of the next
// commit.
func (c *committer) finish(r room, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batch.err = err
	close(c.batch.done)
	c.batch = newBatch()
	c.waiting, c.running, c.rotate, c.budget, c.claimed = 0, false, false, 0, 0
	c.now = r
	c.pumpLocked(err)
	if c.stop != nil {
		c.wakeLocked()
	}
}

// shut admits no more changes and fails those in the queue.
func (c *committer) shut(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stop != nil {
		return
	}
	c.stop = err
	for len(c.queue) > 0 {
		c.answerLocked(err)
	}
	c.wakeLocked()
}

// abandon fails the changes that still wait after the last commit.
func (c *committer) abandon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batch.err = c.stop
	close(c.batch.done)
	c.batch = newBatch()
	c.waiting = 0
}
