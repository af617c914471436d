// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"scoutfs/format"
)

// The kernel has one name for each directory, and moves it when a LOOKUP finds the directory in
// another parent. For that it only tries the lock of the old parent and the lock of all renames
// (__d_unalias). If one is taken, even by the caller's own rename, the call fails with ESTALE and
// is repeated once. So the daemon stops the repetition at a GETATTR, where the thread holds no
// lock, and looks the moved directories up itself. See doc/design/locking.md#moved-directories.

// OwnThread stands for the thread of [NameConn.LookUp] in place of its number.
const OwnThread = -1

// place is where the kernel has a directory.
type place struct {
	name   Name
	losses uint64 // how often the parent's lock had been lost when the name was last verified
	unsure bool   // a reply may have moved the directory from there
}

// checkpoint stops a thread at its next GETATTR of a directory. The kernel caches no attributes of
// that directory meanwhile, so each path through it sends a GETATTR before it takes any lock.
type checkpoint struct {
	ino    format.Ino // the subdirectory that the thread has to move, or 0 if it only has to give way
	failed bool       // a later LOOKUP has found that subdirectory still in its old parent
	end    time.Time
}

// places is guarded by the mutex of the names.
type places struct {
	of          map[format.Ino]place                // the directories that the kernel refers to
	checkpoints map[format.Ino]map[int32]checkpoint // by directory and thread
	refused     int                                 // the daemon's lookups that wait for the kernel's locks
	admitted    chan struct{}                       // closed when refused returns to 0
}

func (p *places) init() {
	p.of = make(map[format.Ino]place)
	p.checkpoints = make(map[format.Ino]map[int32]checkpoint)
}

// hasCheckpoints also forgets the checkpoints of threads that have not come back.
func (p *places) hasCheckpoints(dir format.Ino) bool {
	maps.DeleteFunc(p.checkpoints[dir], func(_ int32, c checkpoint) bool { return time.Now().After(c.end) })
	if len(p.checkpoints[dir]) > 0 {
		return true
	}
	delete(p.checkpoints, dir)
	return false
}

func (n *NameRules) addCheckpointLocked(dir format.Ino, thread int32, c checkpoint) {
	if !n.places.hasCheckpoints(dir) {
		n.places.checkpoints[dir] = make(map[int32]checkpoint)
	}
	c.end = time.Now().Add(moveWait.Duration)
	n.places.checkpoints[dir][thread] = c
	n.unlocked(func() { n.conn.InvalInode(dir, -1, 0) })
}

// Place precedes a reply with a directory, for which the caller has taken a reference. It returns
// false if the kernel may have that directory in another parent. Only a LOOKUP may then show it,
// after [NameRules.Move].
func (n *NameRules) Place(q Naming, entry string, ino format.Ino) bool {
	if n.conn == nil {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	// A directory that the kernel got before an upgrade has references, but no place.
	if old := n.places.of[ino]; (old.name.Dir != q.dir || old.unsure) && n.volume.References(ino) > 1 {
		return false
	}
	n.places.of[ino] = place{name: Name{q.dir, entry}, losses: q.losses}
	return true
}

// Move precedes the reply to a LOOKUP for which [NameRules.Place] has returned false.
func (n *NameRules) Move(q Naming, entry string, ino format.Ino, thread int32) {
	isElsewhere := n.isElsewhere(ino, q.dir)
	n.mu.Lock()
	defer n.mu.Unlock()
	p := &n.places
	if !isElsewhere {
		p.of[ino] = place{name: Name{q.dir, entry}, losses: q.losses}
		return
	}
	p.of[ino] = place{name: p.of[ino].name, unsure: true}
	// The kernel looks a name up for one thread at a time, so the earlier threads have failed.
	for other, c := range p.checkpoints[q.dir] {
		if c.ino == ino {
			c.failed = true
			p.checkpoints[q.dir][other] = c
		}
	}
	if thread != OwnThread {
		n.addCheckpointLocked(q.dir, thread, checkpoint{ino: ino})
	}
}

// isElsewhere reports whether the kernel certainly has a directory in another parent than dir.
func (n *NameRules) isElsewhere(ino, dir format.Ino) bool {
	var parent format.Ino
	done := make(chan struct{})
	n.tasks.Go(func() {
		defer close(done)
		parent = n.conn.ParentOf(ino)
	})
	return OwnCallWait.await(n.tasks, done) && parent != 0 && parent != dir
}

// RenamedDirectory follows a rename by this mount, which still holds its cluster locks.
func (n *NameRules) RenamedDirectory(ino format.Ino, to Name) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, ok := n.places.of[ino]; ok {
		n.places.of[ino] = place{name: to, losses: *n.leases.lossesOf(to.Dir)}
	}
}

// Changing precedes a change of the entries of dir. Threads that take turns at the kernel's locks
// could keep a lookup of the daemon out for ever, so their next calls give way to it.
func (n *NameRules) Changing(dir format.Ino, thread int32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.places.refused > 0 && thread != 0 { // all threads of other PID namespaces are 0
		n.addCheckpointLocked(dir, thread, checkpoint{})
	}
}

// AwaitMoves precedes a GETATTR, whose caller holds no cluster lock yet. If the thread has failed
// to move a directory into dir, it returns when the kernel has each directory in its right parent.
func (n *NameRules) AwaitMoves(dir format.Ino, thread int32) {
	n.mu.Lock()
	c, ok := n.places.checkpoints[dir][thread]
	admitted := n.places.admitted
	n.mu.Unlock()
	if !ok {
		return
	}
	failed := c.ino != 0 && n.isElsewhere(c.ino, dir)
	n.mu.Lock()
	failed = failed || n.places.checkpoints[dir][thread].failed // another thread may just have moved it
	delete(n.places.checkpoints[dir], thread)
	n.mu.Unlock()
	switch {
	case c.ino == 0:
		moveWait.await(n.tasks, admitted)
	case failed:
		done := make(chan struct{})
		n.tasks.Go(func() {
			defer close(done)
			n.moveAll(c.ino)
		})
		moveWait.await(n.tasks, done)
	}
}

// mover brings the kernel's directories to their present parents.
type mover struct {
	names    *NameRules
	deadline time.Time
	holders  map[Name]format.Ino // the directories that the kernel may have under a wrong name
}

// moveAll begins with the directory that has made a call fail. The call may meet others, and the
// kernel would not repeat it again.
func (n *NameRules) moveAll(first format.Ino) {
	m := mover{n, time.Now().Add(moveWait.Duration), make(map[Name]format.Ino)}
	doubted := make(map[format.Ino]place)
	n.mu.Lock()
	losses := n.leases.losses
	for ino, p := range n.places.of {
		if p.unsure || p.losses != *n.leases.lossesOf(p.name.Dir) {
			doubted[ino] = p
			m.holders[p.name] = ino
		}
	}
	n.mu.Unlock()
	m.move(first, 0)
	delete(doubted, first)
	for _, ino := range slices.Sorted(maps.Keys(doubted)) {
		switch p := doubted[ino]; {
		case time.Now().After(m.deadline):
			return
		case p.unsure:
			m.move(ino, 0)
		case !n.volume.LeadsTo(p.name, ino, m.deadline):
			m.move(ino, p.name.Dir)
		default:
			n.mu.Lock()
			if n.places.of[ino] == p {
				p.losses = losses[groupStripeOf(p.name.Dir)]
				n.places.of[ino] = p
			}
			n.mu.Unlock()
		}
	}
}

// move looks up the path of a directory, unless that is removed or its parent is still oldParent.
func (m *mover) move(ino, oldParent format.Ino) {
	n := m.names
	for try := 0; time.Now().Before(m.deadline); try++ {
		path := n.volume.PathOf(ino, m.deadline)
		if len(path) == 0 || path[len(path)-1].Dir == oldParent {
			return
		}
		if err := m.walk(path, ino); !errors.Is(err, syscall.ESTALE) && !errors.Is(err, syscall.EINTR) {
			return
		}
		if try == 0 {
			n.addRefused(1)
			defer n.addRefused(-1)
		}
		n.tasks.Wait(lookupPause, nil, nil)
	}
}

// walk starts at the root, because the kernel moves no directory below its own descendant.
func (m *mover) walk(path []Name, last format.Ino) error {
	for i, name := range path {
		ino := last
		if i+1 < len(path) {
			ino = path[i+1].Dir
		}
		// The lookup would unmount all that is below another directory which still has this name.
		if holder, ok := m.holders[name]; ok && holder != ino {
			delete(m.holders, name)
			m.move(holder, 0)
		}
		if err := m.names.conn.LookUp(name); err != nil {
			return err
		}
	}
	return nil
}

func (n *NameRules) addRefused(delta int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := &n.places
	if p.refused == 0 {
		p.admitted = make(chan struct{})
	}
	p.refused += delta
	if p.refused == 0 {
		close(p.admitted)
	}
}
