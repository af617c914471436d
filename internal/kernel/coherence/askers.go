// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"time"

	"scoutfs/format"
)

// After most changes the kernel only marks its attributes as invalid, and leaves their version. A
// thread that takes an older reply afterwards makes them valid again, and so hides the change. A
// notification raises the version, but costs the next call a GETATTR. So a change sends one only if
// another thread has asked lately. See doc/design/locking.md#changes-beside-a-stat.

// askTime is how long a thread may need to take the attributes from its reply.
const askTime = 10 * time.Second

// Asker is a thread whose request gets attributes in its reply.
type Asker struct {
	thread int32 // 0 for all threads outside of the daemon's PID namespace
	began  time.Duration
}

// Change is a change of an inode for which the kernel does not raise the version of its attributes.
type Change struct {
	Ino      format.Ino
	Thread   int32
	Old, New Access
	Regular  bool
	Read     bool // only the time of last access has moved

	quiet bool // no reply is cached that the daemon has begun, but those that it has sent stay valid
	moved bool // the listing of a directory has changed too
}

// askers remembers the replies with attributes. Its times count from epoch, so that zero is long
// ago.
type askers struct {
	epoch   time.Time
	stripes [1 << stripeBits]askerStripe
}

// askerStripe takes a reply about one of its inodes for a reply about all of them.
type askerStripe struct {
	mu sync.Mutex // guards the rest

	thread           int32         // that got the last reply
	replied, another time.Duration // that reply, and the last one to any other thread
	changed, earlier time.Duration // the last change, and the last one of any other inode

	// The inode of the last change. The kernel caches no reply about it that is sent before void.
	ino  format.Ino
	void time.Duration

	read map[format.Ino]struct{} // open files whose new time of last access a reply may hide
}

func (a *askers) now() time.Duration { return time.Since(a.epoch) }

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
	if c.moved {
		k.dropListing(c.Ino)
	}
	at, notify := k.askers.change(c)
	if !notify {
		return
	}
	if c.Regular {
		k.threads.AwaitReaders(c.Ino)
	}
	k.conn.InvalInode(c.Ino, -1, 0)
	s := k.askers.lock(c.Ino)
	defer s.mu.Unlock()
	if s.ino == c.Ino {
		s.void = max(s.void, at)
	}
}

// change records c, and reports whether it needs a notification now.
func (a *askers) change(c Change) (now time.Duration, notify bool) {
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
	if c.Old != c.New { // no user may hide a new mode by delaying a reply for longer than askTime
		return now, true
	}
	notify = !c.quiet && now-last < askTime && last > s.void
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
