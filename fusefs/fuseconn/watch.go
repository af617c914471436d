// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"scoutfs/host/procfs"
)

const (
	// watchTime is the age at which a request is examined. Each tick wakes an idle daemon.
	watchTime  = 500 * time.Millisecond
	endingTime = 50 * time.Millisecond // the pause between interrupts while the connection ends
)

// activity is what one loop is doing.
type activity struct {
	unique atomic.Uint64      // the id of the request that is being handled, 0 if none
	thread atomic.Uint32      // the requesting thread, 0 if this process cannot see it
	page   atomic.Uint64      // the node of which it writes a page back, 0 if it does not
	queue  *queue             // nil: /dev/fuse
	wait   Wait               // nil unless the request is deferred
	kept   func() KeptRequest // describes that request
	seen   uint64             // unique when watchLoop last looked
	looks  int                // how often it has seen that
	span   span               // times a request over /dev/fuse
}

// isDue counts a look at the request unique and reports whether its thread is to be inspected. An
// interrupt is only lost while the request is on its way, so after some looks they become rare:
// thousands of programs may wait for offline data.
func (a *activity) isDue(unique uint64) bool {
	if unique == 0 || unique != a.seen {
		a.seen, a.looks = unique, 0
		return false
	}
	a.looks++
	return a.looks <= 2 || a.looks%64 == 0
}

// begin says that the request whose first bytes are in is being handled.
func (a *activity) begin(in []byte) {
	if len(in) >= inHeaderSize {
		a.thread.Store(binary.LittleEndian.Uint32(in[32:]))
		a.page.Store(pageWrite(in))
		a.unique.Store(binary.LittleEndian.Uint64(in[8:]))
	}
}

// end returns the request that was handled.
func (a *activity) end() (unique uint64) { return a.unique.Swap(0) }

// enter adds a loop.
func (c *Conn) enter(q *queue) *activity {
	a := &activity{queue: q}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active[a] = struct{}{}
	return a
}

func (c *Conn) leave(a *activity) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.active, a)
}

// watchLoop interrupts requests that no thread waits for any more. Before the connection ends,
// these are requests whose interrupt was lost. Afterwards it interrupts all of them, repeatedly,
// since a request may just be starting.
func (c *Conn) watchLoop(h Handler, ended <-chan struct{}) {
	tick := time.NewTicker(watchTime)
	defer tick.Stop()
	for ending := c.stopped; ; {
		select {
		case <-ended:
			return
		case <-ending:
			ending = nil
			tick.Reset(endingTime)
			continue
		case <-tick.C:
		}
		var uniques []uint64
		if c.ended.Load() {
			uniques = c.busy()
		} else {
			uniques = c.inspect()
		}
		for _, u := range uniques {
			if !c.interrupt(u) {
				h.HandleRequest([][]byte{interrupt(u)}, [][]byte{make([]byte, page)})
			}
		}
	}
}

// busy returns the requests that are being handled or wait.
func (c *Conn) busy() (uniques []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for a := range c.active {
		if u := a.unique.Load(); u != 0 {
			uniques = append(uniques, u)
		}
	}
	for u := range c.waiting {
		uniques = append(uniques, u)
	}
	return uniques
}

// inspect looks at requests that were already being handled the last time. The
// kernel tells of an interrupt only once, perhaps before the request has arrived
// here, and over io_uring not at all if it comes while the request is on its way:
// so those whose thread has a signal to deal with are returned. Queues of io_uring
// get a token, in case other requests wait behind these.
func (c *Conn) inspect() (uniques []uint64) {
	type long struct {
		unique uint64
		thread uint32
	}
	var all []long
	queues := map[*queue]bool{}
	look := func(a *activity) {
		u := a.unique.Load()
		if a.isDue(u) {
			all = append(all, long{u, a.thread.Load()})
			if a.queue != nil && !queues[a.queue] { // it counts as a loop, so loops does not end now
				queues[a.queue] = true
				c.loops.Go(func() { a.queue.sendFromAnywhere(wakeToken) })
			}
		}
	}
	c.mu.Lock()
	for a := range c.active {
		look(a)
	}
	for _, a := range c.waiting {
		look(a)
	}
	c.mu.Unlock()
	for _, l := range all {
		if procfs.SleepsWithSignal(int32(l.thread)) {
			uniques = append(uniques, l.unique)
		}
	}
	return uniques
}
