// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"slices"

	"scoutfs/format"
)

// State is a client between two programs of a mount. It has no calls: the next program handles
// their requests again.
type State struct {
	ClusterWide bool
	Grants      uint64 // counts the grants that have come from the leader
	Holders     []HolderState
}

// HolderState has the locks of one owner in one file.
type HolderState struct {
	Ino    format.Ino
	Owner  Owner
	Holder holder
}

// Pause takes the waiting calls back from the server, and keeps new ones from it until Resume. It
// returns all delegations, so the next program need not know of them.
func (c *Client) Pause() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paused = true
	for key := range c.recent {
		c.giveBack(key)
	}
	for _, k := range c.callsInOrder() {
		if k.sent && k.req.Wait {
			c.send(message{verb: cancel, ticket: k.ticket}, nil)
		}
	}
}

// Resume undoes Pause.
func (c *Client) Resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paused = false
	for _, k := range c.callsInOrder() {
		k.submit()
	}
}

// State returns the state of a paused client whose requests all have their answers.
func (c *Client) State() *State {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &State{ClusterWide: c.isShared, Grants: c.grants}
	for ino, f := range c.files {
		for owner, h := range f {
			copied := *h
			copied.Spans = slices.Clone(h.Spans)
			s.Holders = append(s.Holders, HolderState{ino, owner, copied})
		}
	}
	return s
}

// Restore gives a new client the state of the last program. The leader still has its locks.
func (c *Client) Restore(s *State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range s.Holders {
		h := x.Holder
		h.Spans = nil
		c.replace(x.Ino, x.Owner, &h, func(spans) spans { return x.Holder.Spans })
	}
	c.isShared, c.grants = s.ClusterWide, s.Grants
}
