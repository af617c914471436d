// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import "encoding/binary"

// Deferrer is a [Handler] with requests that may wait for hours, by the thousand. While one waits,
// its loop is free: all that is kept is the request.
type Deferrer interface {
	Handler
	// Deferred returns the wait of a request that was just handled, or nil if the reply is there.
	Deferred(unique uint64) Wait
}

// Wait is the wait of a deferred request.
type Wait interface {
	// Then has resume called once, when the request is to be handled again, from its start. resume
	// does not block, and may be called before Then returns.
	Then(resume func())
	// Interrupt ends the wait: the request is handled again, and then has to end.
	Interrupt()
}

// deferred asks a handler that is a [Deferrer].
func deferred(h Handler, unique uint64) Wait {
	if d, ok := h.(Deferrer); ok {
		return d.Deferred(unique)
	}
	return nil
}

// suspend keeps a request, with what a knows of it, until its wait ends. Then it calls resume on a
// goroutine that counts as a loop. The caller is a loop.
func (c *Conn) suspend(a *activity, unique uint64, w Wait, kept func() KeptRequest, resume func()) {
	d := &activity{queue: a.queue, wait: w, kept: kept}
	d.thread.Store(a.thread.Load())
	d.unique.Store(unique)
	// The waiting request counts as a loop, so that Serve does not return before it is answered.
	c.loops.Add(1)
	c.mu.Lock()
	c.waiting[unique] = d
	if d.queue != nil {
		d.queue.inUse.Add(-1)
	}
	c.mu.Unlock()
	w.Then(func() { c.wake(d, resume) })
}

// wake ends the wait of a request. It stays a waiting one while the connection is frozen.
func (c *Conn) wake(d *activity, resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pause.frozen.Load() {
		c.woken = append(c.woken, func() { c.wake(d, resume) })
		return
	}
	delete(c.waiting, d.unique.Load())
	if d.queue != nil {
		d.queue.inUse.Add(1)
	} else {
		c.readers.Add(1)
	}
	go func() {
		defer c.loops.Done()
		resume()
		if d.queue == nil {
			c.readers.Add(-1)
		}
	}()
}

// interrupt ends the wait of a request if it is deferred.
func (c *Conn) interrupt(unique uint64) bool {
	c.mu.Lock()
	d := c.waiting[unique]
	c.mu.Unlock()
	if d == nil {
		return false
	}
	d.wait.Interrupt()
	return true
}

// interrupts handles an INTERRUPT for a deferred request, of which the handler knows nothing.
func (c *Conn) interrupts(in []byte) bool {
	return binary.LittleEndian.Uint32(in[4:]) == opInterrupt && len(in) >= inHeaderSize+8 &&
		c.interrupt(binary.LittleEndian.Uint64(in[inHeaderSize:]))
}

// suspend keeps the request of an entry, and the entry with it.
func (e *entry) suspend(a *activity, unique uint64, wait Wait) {
	q := e.queue
	if e.ins[1] == nil { // otherwise the payload holds the data of a WRITE
		e.discardPayload()
	}
	q.u.c.suspend(a, unique, wait, e.kept, func() {
		a := q.u.c.enter(q)
		defer q.u.c.leave(a)
		if wait := e.handle(a, e.pieces()); wait != nil {
			e.suspend(a, unique, wait)
		} else {
			q.giveBack(e)
		}
	})
}

// returnBatch is how many entries go back to the kernel at once.
const returnBatch = 64

// giveBack answers a request that was deferred. Thousands may be answered at once, and a worker for
// each entry would cost more than the request: so one goroutine gives back all that have come when
// it starts.
func (q *queue) giveBack(e *entry) {
	if q.u.pools != nil {
		q.u.c.loops.Go(func() { q.returnAlone(e) })
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.answered = append(q.answered, e)
	if len(q.answered)%returnBatch == 1 {
		q.u.c.loops.Go(q.returnAnswered)
	}
}

// returnAnswered gives entries back, and waits until each has got a token to park it, or a request.
func (q *queue) returnAnswered() {
	q.mu.Lock()
	batch := q.answered
	if len(batch) > returnBatch {
		batch = batch[:returnBatch:returnBatch]
	}
	q.answered = q.answered[len(batch):]
	q.mu.Unlock()
	if len(batch) == 0 {
		return
	}
	defer q.here()()
	ring := q.u.batches.take()
	defer q.u.batches.give(ring)
	for i, e := range batch {
		e.next.ID = uint64(i)
		ring.Push(&e.next)
	}
	_ = ring.Enter(0) // what is not taken now is taken in result
	q.idle.Add(int32(len(batch)))
	for _, e := range batch {
		if then := e.then; then != nil {
			e.then = nil
			then.Replied()
		}
		q.send(retireToken)
	}
	for range batch {
		id, errno := q.u.result(ring)
		e := batch[id]
		switch {
		case errno != 0:
			e.free(q.u.memory)
		case token(e.unique())&retireToken == 0 || !q.park(e):
			e.startWorker()
		}
	}
}

// suspendCopy keeps a copy of a request that came over /dev/fuse.
func (c *Conn) suspendCopy(in [][]byte, h Handler, a *activity, unique uint64, wait Wait) {
	// The loop reuses its buffers for the next request.
	var request []byte
	for _, piece := range in {
		request = append(request, piece...)
	}
	sp := a.span
	a.span, sp.deferred = span{}, !isHeld(wait) || sp.deferred
	kept := func() KeptRequest { return KeptRequest{Head: request, FD: c.fd} }
	c.suspend(a, unique, wait, kept, func() {
		b := newBuffers(c.memory)
		defer b.free(c.memory)
		b.fill(request)
		a := c.enter(nil)
		defer c.leave(a)
		in := b.request(len(request))
		a.begin(in[0])
		a.span = sp
		if c.handle(in, h, b, a) {
			c.stop()
		}
	})
}
