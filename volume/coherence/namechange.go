// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"time"

	"scoutfs/format"
)

// This file ends or moves the leases of names that have changed.

// Confirm precedes a GETATTR, whose caller holds no lock yet. It returns when the kernel can use no
// name in dir that another mount had changed before the call, and after leaseLife at the latest.
func (n *NameRules) Confirm(dir format.Ino) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var ending []*lease
	for _, l := range slices.Clone(n.leases.byDir[dir]) {
		if n.leases.isDoubted(l) && (l.left || l.wrong || !n.compareLocked(l)) {
			ending = append(ending, l)
		}
	}
	for _, l := range ending {
		n.awaitLocked(l)
	}
}

// ConfirmNameOf precedes the next attempt of a LOOKUP that [NameRules.FoundDirectory] has refused.
func (n *NameRules) ConfirmNameOf(ino format.Ino) {
	n.mu.Lock()
	l := n.leases.byIno[ino]
	n.mu.Unlock()
	if l != nil {
		n.Confirm(l.name.Dir)
		n.tasks.Wait(lookupPause, l.over, nil)
	}
}

// compareLocked reports whether a name is still right. If its directory is removed, the name is
// dropped. That of a renamed directory has to run out, because a drop would unmount all below it.
func (n *NameRules) compareLocked(l *lease) (right bool) {
	losses, end, removed := n.leases.losses, l.end, false
	n.unlocked(func() {
		right = n.volume.LeadsTo(l.name, l.ino, end)
		removed = !right && n.volume.IsRemoved(l.ino, end)
	})
	if right {
		l.losses = max(l.losses, losses)
		return true
	}
	if removed && l.isLive() && !l.wrong && !l.left {
		n.endAfter(l, n.conn.DropName) // a late reply would renew a name that has only expired
	}
	l.wrong = true
	return false
}

// endAfter ends a lease early by a notification. That needs a task, because the thread of the
// present request may have locked the directory.
func (n *NameRules) endAfter(l *lease, notify func(Name) error) {
	n.tasks.Go(func() {
		if notify(l.name) == nil {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.leases.remove(l)
		}
	})
}

// awaitLocked waits for the end of a lease that is wrong or has left, and so cannot be renewed.
func (n *NameRules) awaitLocked(l *lease) {
	if !l.isLive() {
		return
	}
	left := max(0, time.Until(l.end))
	n.unlocked(func() { n.tasks.Wait(left, l.over, nil) })
	if now := time.Now(); !now.Before(l.end) {
		leaseLife.Expire()
		n.leases.paused[l.name.Dir] = now
	}
}

// Removed precedes the reply to an RMDIR.
func (n *NameRules) Removed(name Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.leases.removed[stripeOf(name.Dir)] = time.Now()
	n.leaveLocked(n.leases.find(name))
}

// leaveLocked ends a lease when the thread that removes its name has unlocked the directory.
func (n *NameRules) leaveLocked(l *lease) {
	if !l.isLive() {
		return
	}
	l.left = true
	if n.leases.byIno[l.ino] == l {
		delete(n.leases.byIno, l.ino)
	}
	n.endAfter(l, n.conn.ExpireName)
}

// Renamed precedes the reply to a rename, after which the kernel moves a name together with its
// timeout. The caller holds no lock.
func (n *NameRules) Renamed(from, to Name, exchange bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	t := &n.leases
	t.stops++ // no name may be lent while the steps below release the mutex
	source, target := t.find(from), t.find(to)
	n.moveLocked(source, to)
	if exchange {
		n.moveLocked(target, from)
	}
	n.leaveLocked(source)
	n.leaveLocked(target)
	t.stops--
	t.removed[stripeOf(from.Dir)] = time.Now()
	t.removed[stripeOf(to.Dir)] = time.Now()
	if from.Dir != to.Dir {
		n.places.renamed = time.Now()
	}
	if x := n.expiry; x != nil {
		x.followLocked(from, to, exchange)
	}
}

// moveLocked copies a lease to a new name. If it would be wrong there, it has to run out first.
func (n *NameRules) moveLocked(l *lease, to Name) {
	for t := &n.leases; l.isLive(); {
		losses, end, right := t.losses, l.end, false
		n.unlocked(func() { right = n.volume.LeadsTo(to, l.ino, end) })
		if !right {
			l.wrong = true
			n.awaitLocked(l)
		} else if !t.isLostSince(to.Dir, losses) {
			t.add(to, l.ino, end)
			return
		}
	}
}
