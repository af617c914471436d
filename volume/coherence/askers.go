// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"sync/atomic"

	"scoutfs/format"
)

// After most changes the kernel only marks its attributes as invalid, and leaves their version. A
// thread that takes an older reply afterwards makes them valid again, and so hides the change. A
// notification raises the version, but costs the next call a GETATTR. So a change sends one only if
// another thread has had a reply since the last one. See
// doc/design/locking.md#changes-beside-a-stat.

// Asker is a thread whose request gets attributes in its reply.
type Asker struct {
	thread int32 // 0 for all threads outside of the daemon's PID namespace
	began  uint64
}

// Change is a change of an inode for which the kernel does not raise the version of its attributes.
type Change struct {
	Ino      format.Ino
	Thread   int32
	Old, New Access
	Regular  bool
	Read     bool // only the time of last access has moved
}

// askers remembers the replies with attributes. Its clock counts events, and zero stands for never.
type askers struct {
	clock   atomic.Uint64
	stripes [1 << stripeBits]askerStripe
}

// askerStripe takes a reply about one of its inodes for a reply about all of them.
type askerStripe struct {
	mu sync.Mutex // guards the rest

	thread           int32  // the thread that got the last reply
	replied, another uint64 // that reply, and the last one to any other thread
	changed, earlier uint64 // the last change, and the last one of any other inode

	// The inode of the last change. The kernel caches no reply about it that is sent before void.
	ino  format.Ino
	void uint64

	read map[format.Ino]struct{} // open files whose new time of last access a reply may hide
}

func (a *askers) now() uint64 { return a.clock.Add(1) }

func (a *askers) lock(ino format.Ino) *askerStripe {
	s := &a.stripes[stripeOf(ino)]
	s.mu.Lock()
	return s
}

// inherit assumes that the last daemon has just sent the attributes of all inodes.
func (a *askers) inherit() {
	now := a.now()
	for i := range a.stripes {
		s := &a.stripes[i]
		s.mu.Lock()
		s.replied, s.another = now, now
		s.mu.Unlock()
	}
}

// Ask must be called before a request reads the attributes for its reply.
func (k *Cache) Ask(thread int32) Asker { return Asker{thread, k.askers.now()} }

// Tell precedes the reply to an [Asker], and reports whether the kernel may cache the attributes.
func (k *Cache) Tell(to Asker, ino format.Ino) (mayKeep bool) {
	s := k.askers.lock(ino)
	defer s.mu.Unlock()
	if to.began <= s.earlier || s.ino == ino && to.began <= s.changed {
		return false
	}
	if s.thread != to.thread {
		s.thread, s.another = to.thread, s.replied
	}
	s.replied = k.askers.now()
	return true
}

// Changed implements [Kernel].
func (k *Cache) Changed(c Change) {
	at, notify := k.askers.change(c)
	if !notify {
		return
	}
	k.conn.InvalInode(c.Ino, -1, 0)
	s := k.askers.lock(c.Ino)
	defer s.mu.Unlock()
	if s.ino == c.Ino {
		s.void = max(s.void, at)
	}
}

// change records c, and reports whether it needs a notification now.
func (a *askers) change(c Change) (now uint64, notify bool) {
	s := a.lock(c.Ino)
	defer s.mu.Unlock()
	now = a.now()
	if s.ino != c.Ino {
		s.ino, s.void, s.earlier = c.Ino, 0, s.changed
	}
	s.changed = now
	last := s.replied
	if s.thread == c.Thread && c.Thread != 0 { // it has taken its own replies
		last = s.another
	}
	notify = last > s.void
	if notify && c.Read && c.Regular { // the kernel must not ignore the size in the reply to the READ
		if s.read == nil {
			s.read = make(map[format.Ino]struct{})
		}
		s.read[c.Ino], notify = struct{}{}, false
	}
	return now, notify
}

// TakeHiddenAtime follows the close of a file. It reports whether the attributes have to be dropped
// for a read that has moved the time of last access.
func (k *Cache) TakeHiddenAtime(ino format.Ino) bool {
	s := k.askers.lock(ino)
	defer s.mu.Unlock()
	_, hidden := s.read[ino]
	delete(s.read, ino)
	return hidden
}
