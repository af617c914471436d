// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/format"
	"scoutfs/host/callers"
)

// What a waiter for offline data was doing. See doc/reference/semantics.md#data-waiting.
const (
	waitRead       = 1
	waitWrite      = 2
	waitChangeSize = 4

	// waitPages waits until the kernel may read pages of the inode again. It is not listed.
	waitPages = 0
)

// waiter is a task that waits for offline data of an inode to come back.
type waiter struct {
	ino    format.Ino
	iblock uint64 // the first block it waits for
	op     uint8  // waitRead ...
	uid    uint32 // the user who waits
	thread int32

	isForHealing bool // the block is online, and its chunk is bad

	// The mutex of the waiters guards the rest.
	since  time.Time // see [waitStarts]
	hidden bool      // perhaps no program waits: it is not listed
	ended  bool
	err    error       // what its call returns, nil: look again; set before ended
	then   func(error) // is called with err at the end, and does not block; nil: the call does not wait yet
}

func (t *waiter) need() need {
	switch {
	case t.op == waitPages:
		return needsPages
	case t.isForHealing:
		return needsHealing
	}
	return needsRecall
}

// end ends the wait. The caller holds the mutex of the [waiters].
func (t *waiter) end() {
	t.ended = true
	if t.then != nil {
		t.then(t.err)
	}
}

// waiters are the tasks of this mount that wait for offline data.
type waiters struct {
	mu      sync.Mutex
	m       map[format.Ino][]*waiter // guarded by mu
	closed  error                    // what all waits end with; guarded by mu
	restart chan struct{}            // see restarted; guarded by mu
	woken   waitStarts               // guarded by mu

	arrivals arrivals // guarded by mu

	isRestarting atomic.Bool // restart is closed; changes under mu
}

// add registers a waiter. The caller still holds the locks under which it saw
// that data is missing, so no change goes unnoticed.
func (w *waiters) add(t *waiter) *waiter {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.m == nil {
		w.m = make(map[format.Ino][]*waiter)
	}
	if w.closed != nil {
		t.err = w.closed
		t.end()
		return t
	}
	t.since = w.woken.startAt(t.place())
	w.m[t.ino] = append(w.m[t.ino], t)
	return t
}

// list shows a waiter to the archiver.
func (w *waiters) list(t *waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if t.hidden {
		t.hidden = false
		w.arrivals.add()
	}
}

// close ends all waits, also later ones, with an error.
func (w *waiters) close(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed != nil {
		return
	}
	w.closed = err
	w.arrivals.add()
	for ino, list := range w.m {
		for _, t := range list {
			t.err = err
		}
		w.wakeLocked(ino)
	}
}

// closedWith returns the error that close was given.
func (w *waiters) closedWith() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.closed
}

// wakeAll makes all waiters of ino look again.
func (w *waiters) wakeAll(ino format.Ino) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wakeLocked(ino)
}

// wakeGroup makes all waiters of a lock group look again.
func (w *waiters) wakeGroup(grp uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ino := range w.m {
		if group(ino) == grp {
			w.wakeLocked(ino)
		}
	}
}

// wakeIf makes those waiters of ino look again that match.
func (w *waiters) wakeIf(ino format.Ino, match func(*waiter) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.m[ino]
	keep := list[:0]
	for _, t := range list {
		if match(t) {
			t.end()
		} else {
			keep = append(keep, t)
		}
	}
	clear(list[len(keep):])
	if len(keep) == 0 {
		delete(w.m, ino)
	} else {
		w.m[ino] = keep
	}
}

func (w *waiters) wakeLocked(ino format.Ino) {
	for _, t := range w.m[ino] {
		w.woken.keep(t)
		t.end()
	}
	delete(w.m, ino)
}

// onEnd has then called with the error of t when its wait ends, or now if it has.
func (w *waiters) onEnd(t *waiter, then func(error)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t.then = then
	if t.ended {
		then(t.err)
	}
}

// remove forgets a waiter that gave up, and reports whether it was still waiting.
func (w *waiters) remove(t *waiter) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.m[t.ino]
	i := slices.Index(l, t)
	if i < 0 {
		return false
	}
	l = slices.Delete(l, i, i+1)
	if len(l) == 0 {
		delete(w.m, t.ino)
	} else {
		w.m[t.ino] = l
	}
	return true
}

// Deferred is the error of a read that meets offline data, if its caller wants to wait without a
// goroutine: see [KernelRequest]. The read has done nothing and holds nothing.
type Deferred struct {
	all *waiters
	w   *waiter
}

// Error says that the read waits.
func (d *Deferred) Error() string { return "volume: the read waits for offline data" }

// Then has done called once when the wait ends: with nil the read is to be repeated, otherwise that
// is its error. done must not block, and may be called before Then returns.
func (d *Deferred) Then(done func(error)) { d.all.onEnd(d.w, done) }

// IsBrief reports whether the read waits for the end of a revocation, and not for offline data.
func (d *Deferred) IsBrief() bool { return d.w.op == waitPages }

// List has [Volume.DataWaiting] show the wait, which it does not before.
func (d *Deferred) List() { d.all.list(d.w) }

// Cancel ends the wait without a call of what Then was given. It is false if the wait has ended
// already.
func (d *Deferred) Cancel() bool { return d.all.remove(d.w) }

// waitError is what an attempt returns that has registered a waiter. [op.await] decides whether the
// call really waits.
type waitError struct {
	w         *waiter
	cause     error // the error of a bad chunk
	isCrowded bool  // many reads wait for pages
}

func (e *waitError) Error() string { return "volume: the call has to wait" }

// callWait is what a call keeps between its attempts.
type callWait struct {
	share        *callers.Wait // nil until the call sleeps
	patientUntil time.Time     // see [op.leavePlaceholder]
	change       changeWait
	space        spaceWaiter
	hasRecycled  bool // see [op.recycle]
}

// await repeats a call's attempts until one neither meets offline data nor may wait for data
// blocks. Between attempts it holds nothing and waits as [chooseWait] says, until the caller is
// interrupted, which gives EINTR.
func (o *op) await(attempt func() error) (err error) {
	var c callWait
	defer func() {
		o.endChange(&c.change, err)
		o.endSpaceWait(&c.space, err)
		c.share.End()
	}()
	for {
		o.noData = false
		err = attempt()
		e, needsData := err.(*waitError)
		switch {
		case needsData:
			err = o.awaitData(&c, e)
		case err == nil || !isSpace(err):
			return err
		case err == syscall.EDQUOT && !o.overdraws && o.mayOverdraw():
			o.overdraws = true
			continue
		case o.kernel.Readahead: // it must not take the blocks of pages that programs need
			return errReadahead
		case !c.hasRecycled && o.recycle():
			c.hasRecycled = true
			continue
		case o.mayWaitForSpace(&c.space, err):
			err = o.awaitSpace(&c, err)
		default:
			return err
		}
		if err != nil {
			return err
		}
	}
}

// awaitData returns nil when it is time for the next attempt. The waiter is registered before the
// decision, so it misses no call of [Volume.WakeWaiters]. It is hidden until then, so a call that
// fails causes no recall.
func (o *op) awaitData(c *callWait, e *waitError) error {
	o.unlock() // the stage that ends this wait needs the inode's lock, perhaps on another mount
	w := e.w
	mode, err := o.chooseWait(c, w.ino, waitFacts{
		need: w.need(), cause: e.cause, onlyReads: w.op == waitRead, isCrowded: e.isCrowded,
	})
	if mode == fails {
		o.v.waits.remove(w)
		if err == ErrNoRecall {
			o.v.logNoRecall(w.ino, w.iblock)
		}
		return err
	}
	if w.isForHealing {
		o.v.watchAgent(w)
	}
	switch mode {
	case isDeferred: // it may be mere readahead, so it stays hidden until Deferred.List
		return &Deferred{&o.v.waits, w}
	case jukebox:
		return o.leavePlaceholder(w, &c.patientUntil)
	case sleepsWithLimit:
		o.limitChange(&c.change, w)
	}
	o.v.waits.list(w)
	return o.sleep(w, c.share.Context().Done(), c.change.late)
}

// awaitSpace is awaitData for an attempt that has found no data blocks.
func (o *op) awaitSpace(c *callWait, cause error) error {
	ino := o.inodes[0].ino
	o.unlock()
	mode, err := o.chooseWait(c, ino, waitFacts{need: needsSpace, cause: cause})
	switch mode {
	case fails:
		return err
	case jukebox:
		return o.v.placeholders.lackSpace(time.Duration(o.v.tun.SpaceWait.Load()))
	}
	return o.sleepForSpace(&c.space, c.share.Context().Done())
}

// chooseWait adds the facts of the caller and of the mount to those of an attempt, and decides.
func (o *op) chooseWait(c *callWait, ino format.Ino, f waitFacts) (waitMode, error) {
	f.isReadahead = o.kernel.Readahead
	f.hasPages = o.kernel.Pages
	f.canDefer = o.kernel.Defer
	f.isAttached = o.c.attachment != nil
	f.isExport = o.v.IsExport()
	f.isSnapshot = o.v.readOnly
	f.hasAgent = o.v.bad.agentTimeLeft() > 0
	return chooseWait(f, waitQuestions{
		mayRecall:  func() bool { return o.v.MayRecall(o.c) },
		isUnserved: func() bool { return o.isUnserved(ino) },
		isNFS:      o.isNFS,
		takeShare:  func() bool { return o.takeShare(&c.share) },
	})
}

// isUnserved asks [Caller.Unserved].
func (o *op) isUnserved(ino format.Ino) bool {
	if o.c.Unserved == nil {
		return false
	}
	// The answer may need a lock whose revocation would wait for the pages of this read.
	o.setAsleep(true)
	defer o.setAsleep(false)
	return o.c.Unserved(o.c, ino)
}

// takeShare reports whether the caller's share has room for this call. It sets *w the first time.
func (o *op) takeShare(w **callers.Wait) bool {
	var err error
	if *w == nil {
		*w, err = o.c.Waits.Begin(o.c.PID, callers.HandlerBytes)
	}
	return err == nil
}

// setAsleep tells the [Sleeper] of the call, if it has one.
func (o *op) setAsleep(is bool) {
	if s := o.kernel.Sleeper; s != nil {
		s.Asleep(is)
	}
}

// sleep waits until a waiter is woken, its process has abandoned the call, or the call is late.
func (o *op) sleep(w *waiter, abandoned <-chan struct{}, late <-chan time.Time) error {
	o.setAsleep(true)
	defer o.setAsleep(false)
	// A wait for pages is like one for a lock: a signal that the program handles does not end it.
	interrupted := o.c.Done()
	if w.op == waitPages {
		interrupted = o.wait.Done()
	}
	end := make(chan error, 1)
	o.v.waits.onEnd(w, func(err error) { end <- err })
	select {
	case err := <-end:
		return err
	// An upgrade cannot hand a sleeping call over, so the call has to begin again.
	case <-o.v.waits.restarted(w):
		if !o.v.waits.remove(w) {
			return <-end
		}
		return ErrRestart
	case <-late:
		return o.timeOut(w)
	case <-interrupted:
	case <-abandoned:
	}
	o.v.waits.remove(w)
	return syscall.EINTR
}

// needs registers the call as a waiter, and returns the error that ends its attempt.
func (o *op) needs(w *waiter) *waitError {
	w.uid = o.c.UID
	w.thread = o.c.PID
	w.hidden = w.op != waitPages
	return &waitError{w: o.v.waits.add(w)}
}

// checkOnline returns a waitError if an extent of ino that intersects the blocks [from, to) is
// offline.
func (o *op) checkOnline(s *inodeEdit, from, to uint64, op uint8) error {
	b, isOffline, err := o.firstOffline(s, from, to)
	if !isOffline {
		return err
	}
	if o.kernel.Readahead {
		o.c.nextOffline = b + 1
	}
	return o.needs(&waiter{ino: s.ino, iblock: b, op: op})
}

// firstOffline returns the first of the blocks [from, to) that is offline.
func (o *op) firstOffline(s *inodeEdit, from, to uint64) (iblock uint64, found bool, _ error) {
	for b := from; b < to && s.in.OfflineBlocks > 0; {
		e, err := o.nextExtent(o.v.engine, s.lk, s.ino, b)
		if notFound(err) || err == nil && e.Iblock >= to {
			break
		}
		if err != nil {
			return 0, false, err
		}
		if e.offline() > 0 {
			return max(e.Iblock, from), true, nil
		}
		b = e.end()
	}
	return 0, false, nil
}

// wakeWaiters makes those look again that wait for what s has got back: a step of staging knows
// which blocks that are, so that of thousands of programs only those with something to do wake up.
func (s *inodeEdit) wakeWaiters(w *waiters) {
	if s.staged[1] == 0 {
		w.wakeAll(s.ino)
		return
	}
	w.wakeIf(s.ino, func(t *waiter) bool { return t.iblock >= s.staged[0] && t.iblock < s.staged[1] })
}

// Waiting is where programs of this mount wait for offline data.
type Waiting struct {
	Ino    format.Ino
	Iblock uint64
	Op     uint8 // bits of all that wait there: 1 read, 2 write, 4 change the size
}

func compareWaiting(a, b Waiting) int {
	return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Iblock, b.Iblock))
}

// DataWaiting returns the first places behind (ino, iblock) at which programs of this mount wait
// for offline data, in order and at most limit.
func (v *Volume) DataWaiting(ino format.Ino, iblock uint64, limit int) []Waiting {
	after := Waiting{Ino: ino, Iblock: iblock}
	var first []Waiting // sorted; there may be many waiters and few places that are asked for
	v.waits.mu.Lock()
	defer v.waits.mu.Unlock()
	for _, list := range v.waits.m {
		for _, t := range list {
			e := Waiting{t.ino, t.iblock, t.op}
			if !t.isListed() || compareWaiting(e, after) <= 0 {
				continue
			}
			if len(first) == limit && (limit == 0 || compareWaiting(e, first[limit-1]) > 0) {
				continue
			}
			i, found := slices.BinarySearchFunc(first, e, compareWaiting)
			if found {
				first[i].Op |= e.Op
				continue
			}
			first = slices.Insert(first[:min(len(first), limit-1)], i, e)
		}
	}
	return first
}

// WakeWaiters makes all calls look again that wait for offline data.
func (v *Volume) WakeWaiters() {
	v.waits.mu.Lock()
	defer v.waits.mu.Unlock()
	for ino := range v.waits.m {
		v.waits.wakeLocked(ino)
	}
}

// FailWaiting makes the programs of this mount fail with err that wait for the given blocks of ino
// with one of the operations, and returns how many there were. ESTALE if no program of this mount
// uses ino, EINVAL if it is no file.
func (v *Volume) FailWaiting(c *Caller, ino format.Ino, first, end uint64, ops uint8, err error) (int, error) {
	if ino != format.RootIno && !v.refs.Used(ino) {
		return 0, syscall.ESTALE
	}
	a, aerr := v.Getattr(c, ino)
	if aerr != nil {
		return 0, aerr
	}
	if !isReg(&a.Inode) {
		return 0, syscall.EINVAL
	}
	err = fmt.Errorf("inode %d: the archive gave up to stage data that is waited for: %w", ino, err)
	n := 0
	v.waits.wakeIf(ino, func(t *waiter) bool {
		if t.op&ops == 0 || t.hidden || t.iblock < first || t.iblock >= end {
			return false
		}
		t.err = err
		n++
		return true
	})
	return n, nil
}
