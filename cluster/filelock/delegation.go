// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import "time"

// This file is the mount's side of delegations, and recall.go is the server's.

// maxRecent bounds the files that a mount remembers, and so its delegations.
const maxRecent = 4096

func (c *Client) isDelegated(key fileKey) bool { return c.recent[key] != Unlocked }

// isFree reports whether the mount knows without the server that no lock is in the way of l.
func (c *Client) isFree(l *Lock) bool {
	if c.recent[l.file()] < l.Mode || !c.link.HasLease() {
		return false
	}
	for owner, h := range c.files[l.Ino] {
		if owner.Flock != l.Flock || owner == l.Owner {
			continue
		}
		if _, found := h.Spans.conflict(l.Range, l.Mode); found {
			return false
		}
	}
	return true
}

// wantedDelegation returns the delegation to ask for with a request for l. The first request in a
// file asks for none: a lock that is taken once gains nothing, and other mounts would depend on
// this one for their answers. Neither does a file whose locks would need many messages at each
// recall.
func (c *Client) wantedDelegation(l *Lock) Mode {
	if _, isRecent := c.recent[l.file()]; !isRecent {
		c.remember(l.file(), Unlocked)
		return Unlocked
	}
	ranges := 0
	for _, h := range c.files[l.Ino] {
		ranges += len(h.Spans)
		if ranges >= maxBatch {
			return Unlocked
		}
	}
	return l.Mode
}

// remember records a file, and forgets a random other one if there are too many.
func (c *Client) remember(key fileKey, delegation Mode) {
	c.recent[key] = delegation
	for other := range c.recent {
		if len(c.recent) <= maxRecent {
			break
		}
		if other != key {
			c.giveBack(other)
			delete(c.recent, other)
		}
	}
}

// accept takes a delegation, and gives the server a request to answer when it recalls it.
func (c *Client) accept(key fileKey, delegation Mode) {
	c.remember(key, delegation)
	c.send(message{verb: watch, locks: []Lock{key.mark()}}, func(message) {
		// This answer precedes any later delegation of the file.
		if c.isDelegated(key) {
			c.giveBack(key)
			delete(c.recent, key)
		}
	})
	if c.paused {
		c.giveBack(key)
	}
}

// giveBack tells the server the locks in a file and returns the delegation, if there is one.
func (c *Client) giveBack(key fileKey) {
	if !c.isDelegated(key) {
		return
	}
	c.recent[key] = Unlocked
	var locks []Lock
	for owner, h := range c.files[key.ino] {
		if owner.Flock != key.flock {
			continue
		}
		locks = h.appendLocks(locks, key.ino, owner)
		if time.Since(h.lastClose) < closingTime {
			locks = append(locks, Lock{Ino: key.ino, Owner: owner, closing: true})
		}
	}
	c.sendLocks(giveBack, append(locks, key.mark()), nil)
}
