// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A file server has few threads for all its clients, so none of them may wait for the archive. Its
// call fails with EAGAIN instead, which the server sends as JUKEBOX, and the client repeats it.
// Meanwhile the waiter stays listed as a placeholder, so that the recall goes on.
// See doc/reference/semantics.md#calls-of-the-nfs-server.

const (
	// placeholderTime is how long a placeholder outlasts the last try of its call. Clients pause
	// for up to 15 s between their tries.
	placeholderTime = time.Minute
	// maxPlaceholders bounds the memory. A further call causes its recall at a later try.
	maxPlaceholders = 8192

	// A few calls at a time do wait for a moment, so that a recall from a disk does not cost the
	// pause of a client.
	patience   = time.Second
	maxPatient = 2
)

// placeholders are the waits whose calls have failed with EAGAIN.
type placeholders struct {
	patient atomic.Int32 // the calls that wait for patience

	mu    sync.Mutex               // follows the mutex of the waiters
	data  map[Waiting]*placeholder // guarded by mu
	space spacePlaceholder         // guarded by mu
}

// placeholder is a waiter without a call. After a failure it is kept until a try has got the error.
type placeholder struct {
	w      *waiter
	expiry *time.Timer
	ended  chan struct{}
	err    error // valid once ended is closed
}

// spacePlaceholder stands for all calls that have found no data blocks.
type spacePlaceholder struct {
	since, lastTry time.Time // both are zero after a release
}

func (s spacePlaceholder) isWaiting() bool { return time.Since(s.lastTry) < placeholderTime }

// isNFS asks [Caller.Repeats].
func (o *op) isNFS() bool { return o.c.Repeats != nil && o.c.Repeats(o.c) }

// leavePlaceholder takes the place of a wait for w. It returns nil if the data has come before the
// deadline, which it sets at the first wait of a call.
func (o *op) leavePlaceholder(w *waiter, deadline *time.Time) error {
	all := &o.v.placeholders
	in, isNew := all.placeholderFor(&o.v.waits, w)
	if in == nil {
		return errJukebox
	}
	if deadline.IsZero() {
		*deadline = time.Now().Add(patience)
	}
	if isNew {
		o.waitBriefly(in.ended, *deadline)
	}
	select {
	case <-in.ended:
	default:
		return errJukebox
	}
	all.forget(in)
	return recallError(in.err, o.isNFS)
}

// recallError returns the result of a call whose recall has ended with err. NFS has no ENODATA for
// a read or a write.
func recallError(err error, isNFS func() bool) error {
	if errors.Is(err, syscall.ENODATA) && isNFS() {
		return syscall.EIO
	}
	return err
}

// placeholderFor returns the placeholder for the place of w, or nil if there are too many. It takes
// w out of the waiters unless w becomes that placeholder.
func (s *placeholders) placeholderFor(waits *waiters, w *waiter) (in *placeholder, isNew bool) {
	s.mu.Lock()
	in = s.data[w.waiting()]
	isNew = in == nil && len(s.data) < maxPlaceholders
	if isNew {
		in = s.addLocked(waits, w)
	} else if in != nil {
		in.expiry.Reset(placeholderTime)
	}
	s.mu.Unlock()
	if !isNew {
		waits.remove(w)
		return in, false
	}
	waits.onEnd(w, func(err error) {
		if err == nil {
			s.forget(in)
		}
		in.err = err
		close(in.ended)
	})
	waits.list(w)
	return in, true
}

func (s *placeholders) addLocked(waits *waiters, w *waiter) *placeholder {
	in := &placeholder{w: w, ended: make(chan struct{})}
	in.expiry = time.AfterFunc(placeholderTime, func() {
		s.forget(in)
		waits.remove(w)
	})
	if s.data == nil {
		s.data = make(map[Waiting]*placeholder)
	}
	s.data[w.waiting()] = in
	return in
}

func (s *placeholders) forget(in *placeholder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	in.expiry.Stop()
	if s.data[in.w.waiting()] == in {
		delete(s.data, in.w.waiting())
	}
}

func (t *waiter) waiting() Waiting { return Waiting{Ino: t.ino, Iblock: t.iblock, Op: t.op} }

// waitBriefly waits for ended until a deadline, unless enough other calls do that.
func (o *op) waitBriefly(ended <-chan struct{}, deadline time.Time) {
	patient := &o.v.placeholders.patient
	defer patient.Add(-1)
	if patient.Add(1) > maxPatient {
		return
	}
	o.setAsleep(true)
	defer o.setAsleep(false)
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-ended:
	case <-timer.C:
	case <-o.v.waits.onRestart():
	}
}

// lackSpace takes the place of a wait for data blocks. It returns errJukebox, or ENOSPC if calls
// have tried for the limit and no file was released meanwhile.
func (s *placeholders) lackSpace(limit time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if !s.space.isWaiting() {
		s.space.since = now
	}
	s.space.lastTry = now
	if now.Sub(s.space.since) >= limit {
		return syscall.ENOSPC
	}
	return errJukebox
}

// released notes that a file was released. Only the next try can tell whether that was enough, and
// until then the archive need not release more.
func (s *placeholders) released() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.space = spacePlaceholder{}
}

// spaceWait returns for how long calls have tried in vain to get data blocks, if they still do.
func (s *placeholders) spaceWait() (d time.Duration, isWaiting bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.space.isWaiting() {
		return 0, false
	}
	return time.Since(s.space.since), true
}
