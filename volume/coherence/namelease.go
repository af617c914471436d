// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"slices"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// In a cluster, a LOOKUP lends the kernel the name of a directory for a moment. A path can use that
// name only after a check of the parent's mode, and a revocation invalidates the parent's
// attributes. So the daemon gets a GETATTR first, which waits until all wrong names are gone. No
// other reply may make these attributes valid meanwhile. See doc/design/locking.md#names.

const (
	// maxPaused is how many directories in their leasePause make the whole mount pause.
	maxPaused = 4
	// maxLeases bounds the names that one GETATTR has to compare.
	maxLeases = 256
)

// lease is a name that the kernel may use without a request.
type lease struct {
	name   Name
	ino    format.Ino
	end    time.Time
	losses uint64        // the locks that the mount had lost when the name was last verified
	wrong  bool          // another mount has changed the name
	left   bool          // the kernel is about to remove the name itself
	over   chan struct{} // closed when the lease leaves the table
}

// toldName is the name under which a reply has last shown a directory.
type toldName struct {
	name      Name
	at, other time.Time // the times of that reply, and of the last one with another name
}

// leases is guarded by the mutex of the names. Directories may share an element of an array.
type leases struct {
	stops  int // callers for which no name may be lent now
	byDir  map[format.Ino][]*lease
	byIno  map[format.Ino]*lease // the leases whose field left is false
	told   map[format.Ino]toldName
	paused map[format.Ino]time.Time
	swept  time.Time

	losses   uint64                     // how often the mount has lost the lock of any group
	lastLoss [1 << stripeBits]uint64    // that count after the last loss, by group
	removed  [1 << stripeBits]time.Time // the last rename or rmdir of this mount, by directory
}

func (t *leases) init() {
	t.byDir = make(map[format.Ino][]*lease)
	t.byIno = make(map[format.Ino]*lease)
	t.told = make(map[format.Ino]toldName)
	t.paused = make(map[format.Ino]time.Time)
}

// isLostSince reports whether the mount has lost the lock of dir since the count was at losses.
func (t *leases) isLostSince(dir format.Ino, losses uint64) bool {
	return t.lastLoss[groupStripeOf(dir)] > losses
}

func groupStripeOf(dir format.Ino) uint64 { return stripeOf(format.Ino(group(dir))) }

func (l *lease) isLive() bool { return l != nil && !syncs.IsClosed(l.over) && time.Now().Before(l.end) }

func (t *leases) isDoubted(l *lease) bool {
	return (l.wrong || t.isLostSince(l.name.Dir, l.losses)) && l.isLive()
}

func (t *leases) find(name Name) *lease {
	for _, l := range t.byDir[name.Dir] {
		if l.name == name && !l.left && l.isLive() {
			return l
		}
	}
	return nil
}

// add records a name that is right now.
func (t *leases) add(name Name, ino format.Ino, end time.Time) {
	l := t.byIno[ino]
	if !l.isLive() || l.name != name {
		l = &lease{name: name, ino: ino, over: make(chan struct{})}
		t.byIno[ino] = l
		t.byDir[name.Dir] = append(t.byDir[name.Dir], l)
	}
	l.end = end
	l.losses = t.losses
}

func (t *leases) remove(l *lease) {
	if syncs.IsClosed(l.over) {
		return
	}
	close(l.over)
	if t.byIno[l.ino] == l {
		delete(t.byIno, l.ino)
	}
	dir := l.name.Dir
	t.byDir[dir] = slices.DeleteFunc(t.byDir[dir], func(other *lease) bool { return other == l })
	if len(t.byDir[dir]) == 0 {
		delete(t.byDir, dir)
	}
}

func (t *leases) all() []*lease { return slices.Concat(slices.Collect(maps.Values(t.byDir))...) }

// sweep forgets what has run out.
func (t *leases) sweep(now time.Time) {
	if now.Sub(t.swept) < lateTime.Duration {
		return
	}
	t.swept = now
	for _, l := range slices.DeleteFunc(t.all(), (*lease).isLive) {
		t.remove(l)
	}
	maps.DeleteFunc(t.told, func(_ format.Ino, n toldName) bool { return now.Sub(n.at) >= lateTime.Duration })
	maps.DeleteFunc(t.paused, func(_ format.Ino, at time.Time) bool { return now.Sub(at) >= leasePause })
}

// tell records a reply, and reports whether an earlier one can still move the kernel's name.
func (t *leases) tell(name Name, ino format.Ino, now time.Time) (mayMove bool) {
	last := t.told[ino]
	if last.name != name {
		last.other = last.at
	}
	t.told[ino] = toldName{name, now, last.other}
	return now.Sub(last.other) < lateTime.Duration
}

func (t *leases) mayLend(q Naming, name Name, ino format.Ino) bool {
	if _, paused := t.paused[q.dir]; paused || t.stops > 0 || len(t.paused) >= maxPaused {
		return false
	}
	followsRemoval := q.began.Sub(t.removed[stripeOf(q.dir)]) < lateTime.Duration
	if t.isLostSince(q.dir, q.losses) || followsRemoval {
		return false
	}
	if l := t.find(name); l != nil {
		return l.ino == ino && !l.wrong
	}
	return len(t.byDir[q.dir]) < maxLeases
}

// FoundDirectory is [NameRules.Found] for the name of a directory. Only a LOOKUP may lend it, since
// a thread can take any time to read a list.
//
// A directory has one name in the kernel, which a reply moves together with its timeout. So ok is
// false while another name of it is lent. The reply must not have the inode then.
func (n *NameRules) FoundDirectory(q Naming, entry string, ino format.Ino, lend bool) (timeout time.Duration, ok bool) {
	timeout = n.Found(q)
	n.mu.Lock()
	defer n.mu.Unlock()
	t, name, now := &n.leases, Name{q.dir, entry}, time.Now()
	t.sweep(now)
	if l := t.byIno[ino]; l.isLive() && l.name != name {
		t.tell(name, ino, now) // otherwise the lease could be renewed for ever
		return 0, false
	}
	if timeout > 0 || n.isAlone == nil {
		return timeout, true
	}
	if mayMove := t.tell(name, ino, now); mayMove || !lend || !t.mayLend(q, name, ino) {
		return 0, true
	}
	t.add(name, ino, now.Add(leaseLife.Duration))
	return leaseTime, true
}

// MayKeepAttributes reports whether a reply may make the attributes of a directory valid.
func (n *NameRules) MayKeepAttributes(dir format.Ino) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.places.hasCheckpoints(dir) && !slices.ContainsFunc(n.leases.byDir[dir], n.leases.isDoubted)
}

// Forgotten follows a FORGET. An inode that the kernel does not have has no name there.
func (n *NameRules) Forgotten(ino format.Ino) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.leases.byIno[ino]; l != nil && !n.volume.IsUsed(ino) {
		n.leases.remove(l)
	}
	if _, ok := n.places.of[ino]; ok && !n.volume.IsUsed(ino) {
		delete(n.places.of, ino)
		delete(n.places.suspects, ino)
		delete(n.places.checkpoints, ino)
	}
}

// StopLeases waits until all leases have run out. No name is lent until resume is called.
func (n *NameRules) StopLeases() (resume func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.leases.stops++
	var left time.Duration
	for _, l := range n.leases.all() {
		left = max(left, time.Until(l.end))
	}
	if left > 0 {
		n.unlocked(func() { n.tasks.Wait(left, nil, nil) })
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.leases.stops--
	}
}
