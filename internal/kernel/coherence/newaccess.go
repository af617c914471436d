// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"time"

	"scoutfs/format"
)

// The notification of a [Change] makes the kernel ignore all replies that are under way. If one of
// them brings a new mode or owner, its thread is checked by the old ones. So until the kernel has
// taken these, it caches no reply about the inode, and changes need no notification. The revocation
// or the ACL that led to them has made all earlier replies void. See
// doc/design/locking.md#permissions.

// sentAccess is a mode and an owner that the kernel gets from a reply.
type sentAccess struct {
	Access
	thread int32     // that got the first such reply
	at     time.Time // of that reply; zero until then
	taken  bool      // for certain
}

func (s sentAccess) isTaken() bool {
	return s.taken || !s.at.IsZero() && time.Since(s.at) >= accessTime
}

func (s sentAccess) isUnderWay() bool { return !s.at.IsZero() && !s.isTaken() }

// progress returns how far the kernel is in learning the mode and owner that an inode has now.
// isNews is false if it has had them all the time.
func (a *staleAccess) progress(ino format.Ino, now Access) (s sentAccess, isNews bool) {
	s, ok := a.sending[ino]
	if ok && s.Access == now {
		return s, true
	}
	return sentAccess{Access: now}, ok || a.isNew(ino, now)
}

func (a *staleAccess) setProgress(ino format.Ino, s sentAccess) {
	if a.isNew(ino, s.Access) {
		a.passed.Set(ino)
	}
	if a.sending == nil {
		a.sending = make(map[format.Ino]sentAccess)
	}
	a.sending[ino] = s
}

// sendAccess precedes each reply with attributes that the kernel could ignore. It reports whether
// the kernel may lack their mode or owner.
func (c *Call) sendAccess(ino format.Ino, f Inode) (lacks bool) {
	c.Rules.Refs.withAccess(ino, func(a *staleAccess) {
		if s, isNews := a.progress(ino, f.Access); isNews {
			if s.at.IsZero() {
				s.thread, s.at = c.Thread, time.Now()
			} else if c.Stat && c.Thread == s.thread && c.Thread != 0 { // only a list can have an inode twice
				s.taken = true
			}
			a.setProgress(ino, s)
			lacks = !s.isTaken()
		}
		if !f.Regular { // a file waits for [Refs.isNewAccess]
			a.markAsked(ino)
		}
	})
	if lacks = lacks && c.Rules.kernel != nil; lacks {
		c.Rules.kernel.Changed(Change{Ino: ino, quiet: true})
	}
	return lacks
}

// BringsAccess follows [Call.ConfirmSize], and reports whether the reply has a mode or an owner
// that the kernel may lack. The caller then keeps its lock until the kernel has the reply.
func (c *Call) BringsAccess() bool { return c.bringsAccess }

// NoteSetattr precedes the reply to a SETATTR, whose mode and owner the kernel never ignores.
func (r *Refs) NoteSetattr(ino format.Ino, now Access) {
	r.withAccess(ino, func(a *staleAccess) {
		if _, isNews := a.progress(ino, now); isNews {
			a.setProgress(ino, sentAccess{Access: now, taken: true})
		}
	})
}

// expectAccess records a mode that this mount has set, and that the kernel has to ask for.
func (r *Refs) expectAccess(ino format.Ino, now Access) {
	s := r.shard(ino)
	s.mu.Lock()
	if g := s.groups[group(ino)]; g != nil && g.stale == nil {
		g.stale = new(staleGroup)
		s.hasStale.Store(true)
	}
	s.mu.Unlock()
	r.withAccess(ino, func(a *staleAccess) { a.setProgress(ino, sentAccess{Access: now}) })
}

// LacksAccess reports whether the kernel may still have to take the mode and owner of an inode, and
// has no reply about it to cache. The last daemon may have sent such replies.
func (r *Rules) LacksAccess(ino format.Ino, now Access) (lacks bool) {
	r.Refs.withAccess(ino, func(a *staleAccess) {
		s, isNews := a.progress(ino, now)
		lacks = isNews && !s.isTaken()
	})
	return lacks && time.Since(r.restored) >= askTime
}

// changeQuietly makes a change without a notification if the kernel lacks the mode or owner, and
// reports whether that is enough.
func (r *Rules) changeQuietly(c Change) bool {
	if r.kernel == nil {
		return true
	}
	if !r.LacksAccess(c.Ino, c.New) {
		return false
	}
	c.quiet = true
	r.kernel.Changed(c)
	return r.LacksAccess(c.Ino, c.New) // or a reply from before the change may have passed just now
}

// Changed follows a [Change], and precedes its reply.
func (r *Rules) Changed(c Change) {
	if c.Old != c.New && r.kernel != nil {
		r.Refs.expectAccess(c.Ino, c.New)
	} else if r.changeQuietly(c) {
		return
	}
	r.kernel.Changed(c)
}

// Moved is Changed for a directory that has got another parent. The kernel does not know that this
// changes the entry ".." in its listing.
func (r *Rules) Moved(dir format.Ino, now Access) {
	if !r.changeQuietly(Change{Ino: dir, Old: now, New: now, moved: true}) {
		r.DropAttributes(dir)
	}
}
