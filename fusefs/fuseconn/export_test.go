// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

// SetMaxThreads changes how many workers may have a thread of their own.
func SetMaxThreads(n int32) (old int32) {
	old, maxThreads = maxThreads, n
	return old
}

// SetOwnPagesMinor changes which kernels wait for pages by themselves.
func SetOwnPagesMinor(n uint32) (old uint32) {
	old, ownPagesMinor = ownPagesMinor, n
	return old
}

// UseBell makes later mounts act as on a kernel that sends no SYNCFS, until undo is called.
func UseBell() (undo func()) {
	old := sendsSyncfs
	sendsSyncfs = func() bool { return false }
	return func() { sendsSyncfs = old }
}

// FeignCachedACL makes a new mount act as on a kernel that caches the root's ACL.
func (c *Conn) FeignCachedACL() { c.top.aclReads.Store(-100) }

// IsRing reports whether a request comes from a bell.
func IsRing(unique uint64) bool { return unique == ringUnique }

// Busy is how many requests are being handled.
func (c *Conn) Busy() int { return len(c.busy()) }

// Started is how many workers have been started for requests over io_uring.
func (c *Conn) Started() uint64 { return c.started.Load() }

// ForgetMountID makes the connection act as on a kernel that does not number mounts.
func (c *Conn) ForgetMountID() { c.id = 0 }

// LookUpAnchorAgain starts a further lookup of the anchor, as when a queue grows during the first
// one. endFirst ends that first one.
func (c *Conn) LookUpAnchorAgain() (endFirst func()) {
	a := &c.uring.anchor
	a.held.Store(false)
	c.loops.Go(func() { a.hold(c.handler) })
	return func() { a.held.Store(true) }
}

// SendToken sends a token over io_uring, as the transport does whenever a queue grows.
func (c *Conn) SendToken() error { return c.uring.anchor.send(wakeToken) }

// CheckCPUs returns an error if this process may not run on all CPUs, as io_uring requires.
func CheckCPUs() error { return new(uring).findCPUs() }

// SetMaxEntries changes at how many entries a queue with a pool stops growing.
func SetMaxEntries(n int) (old int) {
	old, maxEntries = maxEntries, n
	return old
}

// MostEntries is how many entries the largest queue with a pool has.
func (c *Conn) MostEntries() (n int32) {
	for i := range c.uring.queues {
		n = max(n, c.uring.queues[i].pooled.Load())
	}
	return n
}

// Loops is how many loops exist, idle or handling a request.
func (c *Conn) Loops() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.active)
}

// ParkAll parks every entry of the kernel, as happens while a new one is still on its way there. It
// reports whether that is done. Its first call follows [Conn.ExpectEntries].
func (c *Conn) ParkAll() bool {
	areParked := true
	for i := range c.uring.queues {
		if q := &c.uring.queues[i]; q.inUse.Load() > 0 {
			areParked = false
			q.sendFromAnywhere(retireToken)
		}
	}
	return areParked
}

// ExpectEntries counts a new entry in each queue. arrive sends the tokens that follow these.
func (c *Conn) ExpectEntries() (arrive func()) {
	for i := range c.uring.queues {
		c.uring.queues[i].idle.Add(1)
	}
	return func() {
		for i := range c.uring.queues {
			c.uring.queues[i].sendFromAnywhere(wakeToken)
		}
	}
}
