// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"sync"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// The kernel splits a call that appends into several WRITEs if it is long or has many pieces, and
// no WRITE says whether it is the last. But the call holds the kernel's lock of the inode. So
// before the write lock goes, the daemon takes the inode's lock once, and from then on new appends
// wait. The cluster lock serves all requests until then. See doc/design/locking.md#appends.

// appendCalls are the appends that may have further WRITEs.
type appendCalls struct {
	mu      sync.Mutex
	calls   map[uint64]map[format.Ino]appendCall // keyed by group; guarded by mu
	leaving map[uint64]<-chan struct{}           // closed when the group's lock has gone; guarded by mu
}

// appendCall is the last append to a file.
type appendCall struct {
	thread    int32
	writes    uint32 // counts the WRITEs
	hasServed bool   // one of them has ended
}

// open notes a WRITE of an append.
func (a *appendCalls) open(ino format.Ino, thread int32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.openLocked(ino, thread)
}

func (a *appendCalls) openLocked(ino format.Ino, thread int32) {
	if a.calls == nil {
		a.calls = make(map[uint64]map[format.Ino]appendCall)
	}
	if a.calls[group(ino)] == nil {
		a.calls[group(ino)] = make(map[format.Ino]appendCall)
	}
	call := a.calls[group(ino)][ino]
	call.thread = thread
	call.writes++
	a.calls[group(ino)][ino] = call
}

// noteServed precedes the reply to a WRITE of an append.
func (a *appendCalls) noteServed(ino format.Ino) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if call, isOpen := a.calls[group(ino)][ino]; isOpen {
		call.hasServed = true
		a.calls[group(ino)][ino] = call
	}
}

// tryOpen is open, unless the WRITE begins a call while the lock is about to go. Then it returns
// what to wait for.
func (a *appendCalls) tryOpen(ino format.Ino, thread int32) (over <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, continues := a.calls[group(ino)][ino]
	if over = a.leaving[group(ino)]; over != nil && !continues && !syncs.IsClosed(over) {
		return over
	}
	a.openLocked(ino, thread)
	return nil
}

// close notes that no call is appending to a file.
func (a *appendCalls) close(ino format.Ino) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closeLocked(ino)
}

func (a *appendCalls) closeLocked(ino format.Ino) {
	delete(a.calls[group(ino)], ino)
	if len(a.calls[group(ino)]) == 0 {
		delete(a.calls, group(ino))
	}
}

func (a *appendCalls) find(ino format.Ino) (call appendCall, isOpen bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	call, isOpen = a.calls[group(ino)][ino]
	return call, isOpen
}

// threads returns the thread of each open call.
func (a *appendCalls) threads() map[format.Ino]int32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	threads := make(map[format.Ino]int32)
	for _, calls := range a.calls {
		for ino, call := range calls {
			threads[ino] = call.thread
		}
	}
	return threads
}

// leave keeps new calls out of a group until over is closed, and returns the files with a call.
func (a *appendCalls) leave(grp uint64, over <-chan struct{}) (inos []format.Ino) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.leaving == nil {
		a.leaving = make(map[uint64]<-chan struct{})
	}
	maps.DeleteFunc(a.leaving, func(_ uint64, over <-chan struct{}) bool { return syncs.IsClosed(over) })
	a.leaving[grp] = over
	for ino := range a.calls[grp] {
		inos = append(inos, ino)
	}
	return inos
}

// admitAppend precedes a WRITE that appends.
func (k *Cache) admitAppend(t *Transfer) {
	for over := k.appends.tryOpen(t.ino, t.tid); over != nil; over = k.appends.tryOpen(t.ino, t.tid) {
		t.Asleep(true)
		isOver := appendCallWait.await(k.tasks, over)
		t.Asleep(false)
		if !isOver { // thousands of parts of one append could keep writeback from the revocation
			k.appends.open(t.ino, t.tid)
		}
	}
}

// MayBeAppending reports whether the next WRITE that appends to a file may continue a call.
func (k *Cache) MayBeAppending(ino format.Ino) bool {
	_, isOpen := k.appends.find(ino)
	return isOpen
}

// FinishAppends keeps new appends out of the group of first until over is closed. It does not
// block. wait returns when the present ones have ended, and is nil if there are none.
func (k *Cache) FinishAppends(first format.Ino, over <-chan struct{}) (wait func()) {
	inos := k.appends.leave(group(first), over)
	if len(inos) == 0 {
		return nil
	}
	return func() {
		for _, ino := range inos {
			k.finishAppend(ino)
		}
	}
}

// finishAppend waits for a moment in which no call writes to a file. It cannot wait for a write
// that needs offline data or space, since the archiver may need the lock to provide these.
func (k *Cache) finishAppend(ino format.Ino) {
	call, isOpen := k.awaitFirstWrite(ino)
	if !isOpen {
		return
	}
	file, ok := k.conn.Open(ino, call.thread)
	if !ok {
		return
	}
	passed := make(chan struct{})
	k.tasks.Go(func() {
		defer file.Close()
		file.StatLocked(func() {
			k.appends.close(ino)
			close(passed)
		})
	})
	for idle := time.Duration(0); idle < appendCallWait.Duration; {
		began := time.Now()
		k.tasks.Wait(appendPoll, passed, nil)
		isServed, waits := k.transfers.writeState(ino)
		switch {
		case syncs.IsClosed(passed) || waits:
			return
		case !isServed && k.closeIfLeft(ino):
			return // another call has the inode, such as a rename, and may be waiting for the other mount
		case !isServed:
			k.conn.PassHeld()
			idle += time.Since(began)
		}
	}
	appendCallWait.Expire()
	k.appends.close(ino)
}

// awaitFirstWrite returns the open call of a file once a WRITE of it has ended, unless one waits.
// Behind a call that waits for offline data, the daemon's own call would hold up an upgrade. The
// wait lasts as long as that one WRITE, for which the revocation would have to wait anyway.
func (k *Cache) awaitFirstWrite(ino format.Ino) (_ appendCall, ok bool) {
	for {
		_, waits := k.transfers.writeState(ino)
		call, isOpen := k.appends.find(ino)
		if !isOpen || waits || call.hasServed {
			return call, isOpen && !waits
		}
		k.tasks.Wait(appendPoll, nil, nil)
	}
}

// closeIfLeft closes the last append to a file if its thread is known to have returned.
func (k *Cache) closeIfLeft(ino format.Ino) (closed bool) {
	a := &k.appends
	call, _ := a.find(ino)
	if k.conn.MayBeWriting(call.thread) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	closed = a.calls[group(ino)][ino] == call
	if closed {
		a.closeLocked(ino)
	}
	return closed
}

// writeState reports whether a write to a file is being served, and whether one waits for offline
// data or space.
func (a *transfers) writeState(ino format.Ino) (isServed, waits bool) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.writes {
		if t.ino == ino {
			isServed = true
			waits = waits || t.waiting
		}
	}
	return isServed, waits
}
