// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"runtime"

	"golang.org/x/sys/unix"

	"scoutfs/iouring"
)

// maxThreads is how many workers have a thread of their own, also while their
// handler waits. Go allows a process 10000 threads. Tests change it.
var maxThreads int32 = 1000

// Among more than manyWorkers, a new one gets its thread only after trialRequests. In a burst of
// requests that are deferred most workers end before that, and Go would never free their threads.
const (
	manyWorkers   = 128
	trialRequests = 8
)

// worker serves one entry until the connection ends, or the entry is parked or moves to the
// pipeline.
type worker struct {
	q    *queue
	e    *entry
	ring *iouring.Commands
	a    *activity
	free bool   // the worker never gets a thread of its own
	back func() // gives up the thread; nil while the worker has none, and runs on any CPU

	roams bool // the thread may run on any CPU: see [worker.chooseCPUs]
}

// startWorker starts the worker of an entry that has a request.
func (e *entry) startWorker() {
	e.full = true
	e.queue.u.c.loops.Go(func() { e.queue.work(e) })
}

func (q *queue) work(e *entry) {
	q.u.c.started.Add(1)
	workers := q.u.threads.Add(1)
	defer q.u.threads.Add(-1)
	w := worker{q: q, e: e, free: workers > maxThreads}
	defer w.giveUpThread()
	if workers <= manyWorkers {
		w.takeThread()
	}
	if w.ring = e.ring; w.ring == nil {
		w.ring = q.u.single.take()
	}
	defer func() {
		if w.ring != nil {
			q.u.single.give(w.ring)
		}
	}()
	w.a = q.u.c.enter(q)
	defer q.u.c.leave(w.a)
	for served := 0; e.full || w.fetch(); served++ {
		if served == trialRequests {
			w.takeThread()
		}
		e.full = false
		switch id := token(e.unique()); {
		case id&(wakeToken|retireToken) == 0:
			w.chooseCPUs()
			if w.joinPipeline() {
				return
			}
			if wait := w.handle(); wait != nil {
				if e.ring != nil {
					w.ring = nil // the entry keeps it
				}
				e.suspend(w.a, uint64(id), wait)
				return
			}
		case (id&retireToken != 0 || q.u.c.pause.frozen.Load()) && q.park(e):
			return
		default:
			e.replyError(e.unique(), 0)
		}
	}
	e.free(q.u.memory)
}

func (w *worker) takeThread() {
	if w.back == nil && !w.free {
		w.back = w.q.here()
	}
}

func (w *worker) giveUpThread() {
	if w.back != nil {
		w.back()
	}
}

// fetch gives the kernel what the entry has for it, and waits for a request, on
// one thread.
func (w *worker) fetch() bool {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	w.ring.Push(&w.e.next)
	if then := w.e.then; then != nil {
		w.e.then = nil
		_ = w.ring.Enter(0)
		then.Replied()
	}
	if kind := w.e.follow; kind != 0 {
		w.e.follow = 0
		_ = w.ring.Enter(0) // what is not taken now is taken in result
		if w.back == nil || w.roams {
			w.q.sendFromAnywhere(kind)
		} else {
			w.q.send(kind)
		}
	}
	if w.e.returning {
		w.e.returning = false
		<-w.q.returning
	}
	_, errno := w.q.u.result(w.ring)
	w.e.ring = nil
	if errno == 0 && w.q.u.pools != nil {
		w.e.choosePayload(w.e.opcode())
		if w.e.hasPages() {
			w.e.ring = w.ring
		}
	}
	return errno == 0
}

// handle handles one request and prepares the reply, or returns the wait of one that is deferred.
func (w *worker) handle() Wait {
	q, e := w.q, w.e
	q.take()
	e.takeHugePage()
	if !e.finishTransfer(w.a) && !q.u.anchor.answer(e) {
		if wait := e.handle(w.a, e.request()); wait != nil {
			return wait
		}
	}
	q.idle.Add(1)
	if e.passing || w.free {
		e.follow = retireToken
	}
	return nil
}

// finishTransfer ends a transfer that the pipeline could not, and reports whether the request has
// its reply.
func (e *entry) finishTransfer(a *activity) bool {
	t := e.transfer
	if t == nil {
		return false
	}
	e.transfer = nil
	a.begin(e.header.io[:])
	defer a.end()
	if !t.Finish() {
		return false
	}
	e.replyTransfer()
	return true
}

// handle hands the entry's request to the handler, and makes its reply unless it is deferred.
func (e *entry) handle(a *activity, in [][]byte) Wait {
	h, unique := e.queue.u.h, e.unique()
	a.begin(e.header.io[:])
	e.queue.u.c.stats.begin(&e.span, e.header.io[:])
	e.queue.u.c.dropIdle(&e.span, in)
	n, wait := e.dispatch(in, unique)
	a.end()
	if wait != nil {
		e.span.deferred = !isHeld(wait) || e.span.deferred
		return wait
	}
	e.queue.u.c.stats.end(&e.span, uint32(e.queue.cpu), n, e.payload.b)
	e.then = follow(h, unique)
	if n >= outHeaderSize {
		e.reply(n)
	} else {
		e.replyError(unique, unix.EIO)
	}
	return nil
}
