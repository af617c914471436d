// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"cmp"
	"context"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// This is a model of the kernel's names. Two directories, each with its own cluster lock, have at
// most one entry each, which is a directory too. The inodes of the entries are small numbers, and
// always in use. The other mount is only its revocations and changes. The entries share a third
// cluster lock, which only the scenarios of moves use (movemodel_test.go).

type nameDentry struct {
	ino   int // 0: the name is missing
	until time.Time
}

type nameDir struct {
	truth    int
	possible int // for a call that starts now, as bits
	revoking bool
	away     bool // the mount does not have the cluster lock

	dentry  *nameDentry
	valid   bool // the attributes
	version int  // of the attributes
	locked  bool // i_rwsem
}

type nameWorld struct {
	scheduler
	names   NameRules
	fault   string
	alone   bool
	dirs    [2]nameDir
	aliases [4]*nameDentry    // by inode, also if they have no name
	allowed map[*task]*[2]int // for the present walks
	moves   *moveWorld        // nil unless the scenario is one of moves
}

type nameCall func(*nameWorld)

func nameIn(dir int) Name { return Name{format.Ino(dir+1) * format.LockGroup, "x"} }

func (w *nameWorld) dirOf(n Name) *nameDir { return &w.dirs[group(n.Dir)-1] }

func (w *nameWorld) After(time.Duration, func()) { panic("the names have no timers") }

// Wait waits in pieces, since the scheduler takes an idle second for a deadlock.
func (w *nameWorld) Wait(limit time.Duration, a, b <-chan struct{}) {
	ready := func() bool { return syncs.IsClosed(a) || syncs.IsClosed(b) }
	if limit == noLimit {
		limit = JoinLimits.Expire.Duration
	}
	if limit == lookupPause {
		limit = leaseTime * 4 // fewer rounds
	}
	for end := time.Now().Add(limit); !ready() && time.Now().Before(end); w.idle = 0 {
		w.awaitWithin(min(time.Until(end), time.Second/2), "a lease", ready)
	}
	if limit >= JoinLimits.Expire.Duration && !ready() {
		w.failf("the names do not expire")
	}
}

func (w *nameWorld) happen(what string) {
	w.step(what)
	w.logf("%s", what)
}

// The next methods implement [NameConn] and [NameVolume].

func (w *nameWorld) KeepsNames() bool       { return true }
func (w *nameWorld) IsUsed(format.Ino) bool { return true }

func (w *nameWorld) DropUnusedNames() error {
	for i := range w.dirs {
		if d := &w.dirs[i]; d.dentry != nil && d.dentry.ino == 0 {
			d.dentry = nil
		}
	}
	return nil
}

func (w *nameWorld) ExpireName(n Name) error {
	if w.fault != "nothing expires" {
		w.notify(w.dirOf(n), false)
	}
	return nil
}

func (w *nameWorld) DropName(n Name) error {
	w.notify(w.dirOf(n), w.fault != "a drop only expires")
	return nil
}

// notify is fuse_reverse_inval_entry.
func (w *nameWorld) notify(d *nameDir, drop bool) {
	w.pass("notifies")
	w.park("the directory", func() bool { return !d.locked }, true)
	w.logf("notifies, drop %t", drop)
	if d.dentry != nil {
		d.dentry.until = time.Time{}
	}
	if drop && d == &w.dirs[0] && d.dentry == w.aliases[1] && !w.isRemoved(1) {
		w.failf("a directory that still exists loses its mounts")
	}
	if drop {
		d.dentry = nil
	}
}

func (w *nameWorld) EachName(fn func(Name)) error {
	for dir := range w.dirs {
		if w.read(&w.dirs[dir]) != 0 {
			fn(nameIn(dir))
		}
	}
	return nil
}

func (w *nameWorld) LeadsTo(n Name, ino format.Ino, _ time.Time) bool {
	return w.read(w.dirOf(n)) == int(ino)
}

func (w *nameWorld) IsRemoved(ino format.Ino, _ time.Time) bool {
	if w.fault != "a round leaves the directory's lock away" {
		w.takeOwnLock()
	}
	return w.isRemoved(ino)
}

func (w *nameWorld) isRemoved(ino format.Ino) bool {
	return w.dirs[0].truth != int(ino) && w.dirs[1].truth != int(ino)
}

// read returns an entry under its cluster lock, which may be gone by then.
func (w *nameWorld) read(d *nameDir) int {
	w.note(int(w.hashNames()))
	w.await("the lock", func() bool { return !d.revoking })
	d.away = false
	ino := d.truth
	w.note(ino)
	w.happen("has read an entry")
	return ino
}

// The rest is the kernel, with the lines of package fusefs that serve its requests.

func (w *nameWorld) lock(d *nameDir) (unlock func()) {
	w.sleep("the directory", func() bool { return !d.locked })
	d.locked = true
	return func() { d.locked = false }
}

// refresh is a GETATTR of a directory, or another request whose reply has its attributes.
func (w *nameWorld) refresh(dir int, isGetattr bool) {
	d := &w.dirs[dir]
	version := d.version
	w.note(version)
	if isGetattr && w.fault != "GETATTR does not wait" {
		w.names.Confirm(nameIn(dir).Dir)
	}
	w.await("the lock", func() bool { return !d.revoking })
	d.away = false
	keep := w.names.MayKeepAttributes(nameIn(dir).Dir) || w.fault == "any reply has valid attributes"
	w.note(flags(keep))
	w.happen("takes attributes")
	if version == d.version {
		d.valid = keep
	}
}

// permit is fuse_permission.
func (w *nameWorld) permit(dir int) {
	if !w.dirs[dir].valid {
		w.refresh(dir, true)
	}
}

// ask is a LOOKUP or a READDIRPLUS.
func (w *nameWorld) ask(dir int, isLookup bool) (ino int, timeout time.Duration) {
	q, ok := w.names.Begin(nameIn(dir).Dir), true
	ino = w.read(&w.dirs[dir])
	switch w.fault {
	case "a lease ignores what came after the request":
		q = w.names.Begin(q.dir)
	case "a lease ignores earlier replies":
		clear(w.names.leases.told)
	}
	if ino == 0 {
		timeout = w.names.Missing(q)
	} else if !w.place(q, ino, isLookup) {
		return 0, 0
	} else {
		timeout, ok = w.names.FoundDirectory(q, "x", format.Ino(ino), isLookup)
	}
	if !ok && w.fault != "a reply moves a lent name" {
		if !isLookup {
			return 0, 0
		}
		w.names.ConfirmNameOf(format.Ino(ino))
		return w.ask(dir, true)
	}
	w.note(int(timeout))
	w.step("takes an entry")
	w.logf("takes inode %d in directory %d for %v", ino, dir, timeout)
	return ino, timeout
}

// splice is d_splice_alias, which moves the name that a directory has, and then the new timeout.
func (w *nameWorld) splice(dir, ino int, timeout time.Duration) *nameDentry {
	e := cmp.Or(w.aliases[ino], new(nameDentry))
	if other := &w.dirs[1-dir]; other.dentry == e {
		other.dentry = nil
	}
	w.dirs[dir].dentry = e
	w.setParent(e, dir)
	w.happen("sets the timeout")
	e.until = time.Now().Add(timeout)
	return e
}

// lookUp is fuse_dentry_revalidate, which needs no lock, and then fuse_lookup.
func (w *nameWorld) lookUp(dir int, hasLock bool) *nameDentry {
	d := &w.dirs[dir]
	e := d.dentry
	if e != nil && time.Now().Before(e.until) {
		return e
	}
	if e != nil && e.ino != 0 {
		w.note(e.ino)
		if ino, timeout := w.ask(dir, true); ino == e.ino {
			e.until = time.Now().Add(timeout)
			return e
		}
	}
	if d.dentry == e {
		d.dentry = nil
	}
	if !hasLock {
		defer w.lock(d)()
	}
	ino, timeout := w.ask(dir, true)
	return w.splice(dir, ino, timeout)
}

func walkIn(dir int) nameCall {
	return func(w *nameWorld) {
		allowed := &[2]int{w.dirs[0].possible, w.dirs[1].possible}
		w.allowed[w.current] = allowed
		defer delete(w.allowed, w.current)
		w.permit(dir)
		w.happen("may search")
		if ino := w.lookUp(dir, false).ino; allowed[dir]>>ino&1 == 0 {
			w.failf("a path finds the old name of inode %d in directory %d", ino, dir)
		}
	}
}

func listIn(dir int) nameCall {
	return func(w *nameWorld) {
		defer w.lock(&w.dirs[dir])()
		if ino, timeout := w.ask(dir, false); ino != 0 {
			w.splice(dir, ino, timeout)
		}
	}
}

func findParent(w *nameWorld) { w.refresh(0, false) }

func outlastTimeout(*nameWorld) { time.Sleep(leaseTime) }

func (w *nameWorld) set(dir, ino int) {
	w.logf("gives directory %d the entry %d", dir, ino)
	w.dirs[dir].truth = ino
	w.dirs[dir].possible |= 1 << ino
	for _, allowed := range w.allowed {
		allowed[dir] |= 1 << ino
	}
}

// changeHere is an "rmdir" in directory 0, or a "rename" or an "exchange" from there.
func changeHere(how string) nameCall {
	return func(w *nameWorld) {
		from, to := &w.dirs[0], &w.dirs[1]
		defer w.lock(from)()
		defer w.lock(to)()
		w.permit(0)
		source, target := w.lookUp(0, true), to.dentry
		w.note(source.ino)
		w.happen("sends " + how)
		w.await("the locks", func() bool { return !from.revoking && !to.revoking })
		from.away = false
		to.away = false
		moved, back := from.truth, 0
		if source.ino == 0 || moved == 0 {
			return
		}
		if how == "exchange" {
			back = to.truth
		}
		w.set(0, back)
		if how != "rmdir" {
			w.set(1, moved)
			w.showRename(moved, back)
		}
		w.happen("replies")
		if how == "rmdir" {
			w.names.Removed(nameIn(0))
		} else if w.fault != "a rename is not followed" {
			w.names.Renamed(nameIn(0), nameIn(1), how == "exchange")
		}
		w.happen("changes its names")
		from.dentry = nil
		if how == "exchange" {
			from.dentry = target
			w.setParent(target, 0)
		}
		if how != "rmdir" {
			to.dentry = source
			w.setParent(source, 1)
		}
		from.possible = 1 << from.truth
		to.possible = 1 << to.truth
	}
}

// changeThere is a change of the other mount.
func (w *nameWorld) changeThere(change func(), dirs ...int) {
	for _, dir := range dirs {
		w.revoke(&w.dirs[dir], nameIn(dir).Dir)
	}
	if w.moves != nil {
		w.revoke(&w.moves.own, 1)
		defer func() { w.moves.own.revoking = false }()
	}
	w.happen("invalidates")
	change()
	for _, dir := range dirs {
		d := &w.dirs[dir]
		d.version++
		d.valid = false
		d.revoking = false
		d.possible = 1 << d.truth
	}
}

// revoke tells the rules nothing of a lock that the mount does not have.
func (w *nameWorld) revoke(d *nameDir, ino format.Ino) {
	if !d.away {
		w.names.LoseLock(ino)
	}
	d.revoking = true
	d.away = true
}

func replaceThere(dir, ino int) nameCall {
	return func(w *nameWorld) { w.changeThere(func() { w.set(dir, ino) }, dir) }
}

func swapThere(w *nameWorld) {
	w.changeThere(func() {
		first := w.dirs[0].truth
		w.set(0, w.dirs[1].truth)
		w.set(1, first)
	}, 0, 1)
}

func beAlone(w *nameWorld) { w.alone = true }

func joinThere(w *nameWorld) {
	w.alone = false
	w.names.Share(context.Background(), JoinLimits)
}

func outlastReplies(*nameWorld) { time.Sleep(lateTime.Duration) }

func (w *nameWorld) hash() uint64 {
	h := mix(w.scheduler.hash(), w.hashNames())
	for _, d := range w.dirs {
		h = mix(h, d.truth, d.possible, d.version, flags(w.alone, d.revoking, d.away, d.valid, d.locked))
		if e := d.dentry; e != nil {
			h = mix(h, int64(e.ino), w.since(e.until))
		}
	}
	for _, e := range w.aliases[1:] {
		h = mix(h, w.since(e.until))
	}
	for t, allowed := range w.allowed {
		h += mix(t.past, allowed[:]...)
	}
	return h
}

func (w *nameWorld) hashNames() uint64 {
	n, t := &w.names, &w.names.leases
	h := mix(w.hashMoves(), int(n.shares), int(t.losses), t.stops, flags(n.keeping, n.state.Kept), int(w.since(n.last)))
	for i := range w.dirs {
		dir := nameIn(i).Dir
		h = mix(h, int64(t.lastLoss[groupStripeOf(dir)]), w.since(t.removed[stripeOf(dir)]), w.since(t.paused[dir]))
		for _, l := range t.byDir[dir] {
			h = mix(h, int(l.ino), int(l.losses), int(w.since(l.end)), flags(l.wrong, l.left))
		}
		if x := n.expiry; x != nil {
			h = mix(h, x.left[dir]["x"], flags(syncs.IsClosed(x.found)))
		}
	}
	for ino, told := range t.told {
		h += mix(uint64(ino), int64(told.name.Dir), w.since(told.at), w.since(told.other))
	}
	return h
}
