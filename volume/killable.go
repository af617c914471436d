// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"sync/atomic"
	"time"
)

// dyingPoll is the interval at which the state of an interrupted caller is checked.
const dyingPoll = 100 * time.Millisecond

// killableContext is the context of a call's waits for locks, transactions and the server. As on
// other file systems, system calls on names and files must not return EINTR because of a signal
// that the program handles, but a program that is being killed must not wait. So the context is
// done when the caller was interrupted and is dying, or just interrupted if Caller.Dying is nil.
// Waits for offline data use the caller itself. An operation reuses its memory, so no context may
// be derived from that of an operation.
type killableContext struct {
	c     *Caller
	watch atomic.Pointer[watch] // nil: the call has not waited yet
	scan  bool                  // the call lists a directory or walks an index
}

// IsScan tells the engine whether it may read ahead for the call.
func (p *killableContext) IsScan() bool { return p.scan }

// Killable calls fn with a context that ends when the caller is being killed, but not for a signal
// that it handles. fn must not keep the context.
func (c *Caller) Killable(fn func(context.Context) error) error {
	// The goroutine of a derived context can look at this one after the call, so it stays intact.
	ctx := killableContext{c: new(*c)}
	defer ctx.stopWatch()
	return fn(&ctx)
}

// watch checks a caller that waits.
type watch struct {
	done chan struct{} // closed when the caller is dying
	quit chan struct{} // closed by end
}

var _ context.Context = (*killableContext)(nil)

// stopWatch ends the watch, and reports whether there is one.
func (p *killableContext) stopWatch() bool {
	w := p.watch.Load()
	if w != nil {
		close(w.quit)
	}
	return w != nil
}

// end lets the memory be used again.
func (p *killableContext) end() {
	if p.stopWatch() {
		p.watch.Store(nil)
	}
	p.c, p.scan = nil, false
}

// Done implements [context.Context]. The first call starts the watch: only
// calls that wait need one.
func (p *killableContext) Done() <-chan struct{} {
	if p.c.Cancel == nil || p.c.Dying == nil {
		return p.c.Cancel
	}
	if p.watch.Load() == nil {
		w := &watch{make(chan struct{}), make(chan struct{})}
		if p.watch.CompareAndSwap(nil, w) {
			go w.loop(*p.c)
		}
	}
	return p.watch.Load().done
}

// Interrupted is closed when the caller gets a signal. The context cannot be done before that.
func (p *killableContext) Interrupted() <-chan struct{} { return p.c.Cancel }

// loop closes done when the caller has been interrupted and is dying.
func (w *watch) loop(c Caller) {
	select {
	case <-c.Cancel:
	case <-w.quit:
		return
	}
	tick := time.NewTicker(dyingPoll)
	defer tick.Stop()
	for !c.Dying(&c) {
		select {
		case <-tick.C:
		case <-w.quit:
			return
		}
	}
	close(w.done)
}

// Err implements [context.Context].
func (p *killableContext) Err() error {
	if p.c.Err() == nil {
		return nil
	}
	if w := p.watch.Load(); w != nil {
		select {
		case <-w.done: // the thread may be gone by now
			return context.Canceled
		default:
		}
	}
	if p.c.Dying == nil || p.c.Dying(p.c) {
		return context.Canceled
	}
	return nil
}

// Deadline implements [context.Context]: there is none.
func (p *killableContext) Deadline() (time.Time, bool) { return time.Time{}, false }

// Value implements [context.Context]: there are none.
func (p *killableContext) Value(any) any { return nil }
