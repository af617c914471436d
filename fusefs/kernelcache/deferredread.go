// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/callers"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

const (
	maxRuns    = 1000 // how many checks find a thread running before it counts as waiting
	checkScale = 4    // how many times longer than the previous pause the next one is
)

// deferredRead is a READ that waits for offline data. Thousands may wait for hours, so none has a
// goroutine: the request is served again, from its start, when the wait ends. It implements
// [fuseconn.Wait].
type deferredRead struct {
	all  *deferredReads
	wait *volume.Deferred
	t    *transfer // nil if the kernel keeps no page locked for it

	admitted *callers.Wait // the read's part of its user's share; nil if it has only waited for revocations
	unwatch  func() bool   // ends the watch for the exit of its process

	thread *pageWait     // the thread to check, nil if the program gets the data itself
	runs   int           // how many checks in a row found it running
	pause  time.Duration // the pause after the last check that found it waiting, 0 if none did
	timer  *time.Timer   // starts the next check; nil if thread is nil

	mu     sync.Mutex
	resume func() // guarded by mu
	ended  bool   // guarded by mu
	err    error  // what the request ends with; nil: it is served again. Set before ended
}

// deferredReads are the deferred reads of a mount.
type deferredReads struct {
	n     atomic.Int32 // length of m
	brief atomic.Int32 // counts the reads in m that wait for a revocation
	mu    sync.Mutex
	m     map[uint64]*deferredRead   // keyed by the id of the request; guarded by mu
	due   map[uint32][]*deferredRead // the reads to check, for each user whose checkLoop runs; guarded by mu
}

// get returns a read that waits, or nil.
func (r *deferredReads) get(unique uint64) *deferredRead {
	if r.n.Load() == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m[unique]
}

// Deferred is the method of [fuseconn.Deferrer].
func (f *Files) Deferred(unique uint64) fuseconn.Wait {
	if d := f.deferred.get(unique); d != nil {
		return d
	}
	return nil
}

// add keeps a READ until its wait ends.
func (r *deferredReads) add(unique uint64, d *deferredRead) {
	d.all = r
	if d.t != nil {
		d.t.Asleep(true)
	}
	if d.wait.IsBrief() {
		r.brief.Add(1)
	}
	d.unwatch = context.AfterFunc(d.admitted.Context(), d.Interrupt)
	r.mu.Lock()
	if r.m == nil {
		r.m, r.due = make(map[uint64]*deferredRead), make(map[uint32][]*deferredRead)
	}
	r.m[unique] = d
	r.n.Store(int32(len(r.m)))
	r.mu.Unlock()
	// A read of a page may be readahead, so check decides whether the archiver gets to see it. A
	// direct read always has a program that waits.
	if d.thread != nil {
		d.timer = time.AfterFunc(coherence.LastReaderPoll, d.queueCheck)
		d.queueCheck()
	} else {
		d.wait.List()
	}
	d.wait.Then(d.end)
}

// take removes a READ that was deferred and is served again. It returns its transfer and its
// admission, and the error that the request ends with. All are nil for other requests.
func (r *deferredReads) take(unique uint64) (*transfer, *callers.Wait, error) {
	d := r.get(unique)
	if d == nil {
		return nil, nil, nil
	}
	r.mu.Lock()
	delete(r.m, unique)
	r.n.Store(int32(len(r.m)))
	r.mu.Unlock()
	d.unwatch()
	if d.wait.IsBrief() {
		r.brief.Add(-1)
	}
	if d.timer != nil {
		d.timer.Stop()
	}
	if d.t != nil {
		d.t.Asleep(false)
	}
	return d.t, d.admitted, d.err
}

// Then implements [fuseconn.Wait].
func (d *deferredRead) Then(resume func()) {
	d.mu.Lock()
	d.resume = resume
	ended := d.ended
	d.mu.Unlock()
	if ended {
		resume()
	}
}

// end ends the wait. It is called once.
func (d *deferredRead) end(err error) {
	d.mu.Lock()
	d.err, d.ended = err, true
	resume := d.resume
	d.mu.Unlock()
	if resume != nil {
		resume()
	}
}

// check ends a read that no thread waits for: the kernel read ahead, or the thread was interrupted.
// The read is listed for the archive only when a thread was found waiting.
func (d *deferredRead) check() {
	state := d.thread.state()
	if d.crowdsOutWriteback(state) {
		state = threadElsewhere
	}
	switch {
	case state == threadRuns && d.runs < maxRuns:
		// The thread may have sent the request and not gone to sleep yet.
		d.runs++
		d.timer.Reset(coherence.PagePoll)
	case state != threadElsewhere:
		// The thread waits. The checks go on at longer intervals, since it may be interrupted.
		d.wait.List()
		d.runs, d.pause = 0, min(max(checkScale*d.pause, coherence.FirstReaderPoll), coherence.LastReaderPoll)
		d.timer.Reset(d.pause)
	case d.wait.Cancel():
		d.end(syscall.EAGAIN)
	}
}

// maxRevokedReads is how many reads may wait for a revocation, which needs room for writeback among
// the kernel's 512 background requests.
const maxRevokedReads = 256

// crowdsOutWriteback reports whether a read is one of too many, and can fail without an error for
// its thread.
func (d *deferredRead) crowdsOutWriteback(state threadState) bool {
	return d.wait.IsBrief() && d.all.brief.Load() >= maxRevokedReads && d.thread.isReadAhead(state,
		d.pause > coherence.FirstReaderPoll)
}

func (d *deferredRead) hasEnded() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ended
}

// Interrupt implements [fuseconn.Wait].
func (d *deferredRead) Interrupt() {
	switch {
	case !d.wait.Cancel():
	case d.wait.IsBrief():
		d.end(errSignaled)
	default:
		d.end(syscall.EINTR)
	}
}

// errSignaled ends a wait for a revocation whose thread has got a signal. The read goes on in a
// goroutine, and fails only if the thread is being killed.
var errSignaled = errors.New("kernelcache: the reader has a signal")

// queueCheck has checkLoop check the read. One goroutine serves all reads of a user: a check
// reads files of /proc, which block for as long as the thread hangs in an exec.
func (d *deferredRead) queueCheck() {
	r := d.all
	r.mu.Lock()
	defer r.mu.Unlock()
	user := d.admitted.User()
	list, isChecking := r.due[user]
	r.due[user] = append(list, d)
	if !isChecking {
		go r.checkLoop(user)
	}
}

// checkLoop checks the reads of a user one after the other. It ends when none is due.
func (r *deferredReads) checkLoop(user uint32) {
	for {
		r.mu.Lock()
		list := r.due[user]
		r.due[user] = nil
		if len(list) == 0 {
			delete(r.due, user)
		}
		r.mu.Unlock()
		if len(list) == 0 {
			return
		}
		for _, d := range list {
			if !d.hasEnded() {
				d.check()
			}
		}
	}
}
