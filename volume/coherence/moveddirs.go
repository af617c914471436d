// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"maps"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// The kernel has one name for each directory, and moves it when a LOOKUP finds the directory in
// another parent. For that it only tries the lock of the old parent and the lock of all renames
// (__d_unalias). If one is taken, even by the caller's own rename, the call fails with ESTALE and
// is repeated once. So the daemon stops the repetition at its first GETATTR, and moves the
// directories itself (mover.go). See doc/design/locking.md#moved-directories.
//
// Only a thread whose lookup has failed may wait, because its next GETATTR belongs to the walk of a
// path. Any other GETATTR can come under the lock of all renames, as the one for the directory
// that is being renamed does.

// OwnThread stands for the thread of [NameConn.LookUp] in place of its number.
const OwnThread = -1

// unknownThread is the number of all threads of other PID namespaces.
const unknownThread = 0

// place is where the kernel has a directory.
type place struct {
	name   Name
	losses uint64 // the locks that the mount had lost before the name was last verified
	unsure bool   // a reply may have moved the directory from there
}

// checkpoint stops a thread at its next GETATTR of a directory. The kernel caches no attributes of
// that directory meanwhile, so each path through it sends a GETATTR before it takes any lock.
type checkpoint struct {
	ino    format.Ino // the subdirectory that the thread has to move
	failed bool       // a later request has found that subdirectory still in its old parent
	end    time.Time
}

// places is guarded by the mutex of the names.
type places struct {
	of          map[format.Ino]place                // the directories that the kernel refers to
	suspects    map[format.Ino]bool                 // those whose own lock may have been away
	checkpoints map[format.Ino]map[int32]checkpoint // by directory and thread
	isMoving    bool                                // a task runs the rounds
	next        *round                              // the round that has not begun yet, if any
	renamed     time.Time                           // this mount's last rename between directories
}

func (p *places) init() {
	p.of = make(map[format.Ino]place)
	p.suspects = make(map[format.Ino]bool)
	p.checkpoints = make(map[format.Ino]map[int32]checkpoint)
}

// suspectGroup follows the loss of a lock. Another mount needs it to move a directory of the group.
func (p *places) suspectGroup(grp uint64) {
	if len(p.of) < format.LockGroup { // a tree call comes here for each name that it makes
		for ino := range p.of {
			if group(ino) == grp {
				p.suspects[ino] = true
			}
		}
		return
	}
	for nr := range uint64(format.LockGroup) {
		ino := format.Ino(grp*format.LockGroup + nr)
		if _, ok := p.of[ino]; ok {
			p.suspects[ino] = true
		}
	}
}

// placeLocked records a name that the caller has read after the count was at losses. The caller has
// held the locks of the parent and of the directory since, but perhaps one after the other. A move
// between the two has then taken only the parent's lock from this mount.
func (n *NameRules) placeLocked(ino format.Ino, name Name, losses uint64) {
	n.places.of[ino] = place{name: name, losses: losses}
	delete(n.places.suspects, ino)
	if n.leases.isLostSince(name.Dir, losses) || n.leases.isLostSince(ino, losses) {
		n.places.suspects[ino] = true
	}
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

// dropCheckpoints follows a move of ino into dir. The threads that have looked it up in another
// parent may have succeeded, and the kernel's place of ino no longer tells that.
func (p *places) dropCheckpoints(ino, dir format.Ino) {
	for parent, byThread := range p.checkpoints {
		maps.DeleteFunc(byThread, func(_ int32, c checkpoint) bool { return c.ino == ino && parent != dir })
		p.hasCheckpoints(parent)
	}
}

func (n *NameRules) addCheckpointLocked(dir format.Ino, thread int32, ino format.Ino) {
	if !n.places.hasCheckpoints(dir) {
		n.places.checkpoints[dir] = make(map[int32]checkpoint)
	}
	n.places.checkpoints[dir][thread] = checkpoint{ino: ino, end: time.Now().Add(moveWait.Duration)}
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
	n.placeLocked(ino, Name{q.dir, entry}, q.losses)
	return true
}

// Move precedes the reply to a LOOKUP for which [NameRules.Place] has returned false.
func (n *NameRules) Move(q Naming, entry string, ino format.Ino, thread int32) {
	isElsewhere := n.isElsewhere(ino, q.dir)
	n.mu.Lock()
	defer n.mu.Unlock()
	p := &n.places
	p.dropCheckpoints(ino, q.dir)
	if !isElsewhere {
		n.placeLocked(ino, Name{q.dir, entry}, q.losses)
		return
	}
	p.of[ino] = place{name: p.of[ino].name, unsure: true}
	p.suspects[ino] = true
	// The kernel looks a name up for one thread at a time, so the earlier threads have failed.
	p.failCheckpoints(ino, q.dir)
	if thread != OwnThread {
		n.addCheckpointLocked(q.dir, thread, ino)
	}
}

// MovesName precedes the reply to the RENAME of [NameConn.MoveName]. The kernel has had the
// directory in its old parent until now, so each thread that has looked it up in dir has failed.
// After the reply, such a thread could not tell that from a success.
func (n *NameRules) MovesName(ino, dir format.Ino) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.places.failCheckpoints(ino, dir)
}

func (p *places) failCheckpoints(ino, dir format.Ino) {
	for thread, c := range p.checkpoints[dir] {
		if c.ino == ino {
			c.failed = true
			p.checkpoints[dir][thread] = c
		}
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
	n.places.dropCheckpoints(ino, to.Dir)
	if _, ok := n.places.of[ino]; ok {
		n.placeLocked(ino, to, n.leases.losses)
	}
}

// AwaitMoves precedes a GETATTR, whose caller holds no cluster lock yet. If the thread has failed
// to move a directory into dir, it returns when the kernel has each directory in its right parent.
func (n *NameRules) AwaitMoves(dir format.Ino, thread int32) {
	n.mu.Lock()
	c, ok := n.places.checkpoints[dir][thread]
	n.mu.Unlock()
	if !ok {
		return
	}
	isElsewhere := n.isElsewhere(c.ino, dir)
	n.mu.Lock()
	defer n.mu.Unlock()
	c, ok = n.places.checkpoints[dir][thread] // another thread may just have moved the directory
	delete(n.places.checkpoints[dir], thread)
	if hasFailed := isElsewhere || c.failed; !ok || !hasFailed {
		return
	}
	r := n.joinRoundLocked(c.ino)
	if thread != unknownThread { // otherwise the GETATTR may come from any thread
		n.awaitRoundLocked(r)
	}
}

// awaitRoundLocked waits as long as renames finish. A round queues behind them for the kernel's
// lock of all renames, and each of them may wait for cluster locks.
func (n *NameRules) awaitRoundLocked(r *round) {
	end := time.Now().Add(longestMoveWait)
	for left := moveWait.Duration; left > 0; {
		n.unlocked(func() { n.tasks.Wait(left, r.done, nil) })
		if syncs.IsClosed(r.done) {
			return
		}
		left = min(moveWait.Duration-time.Since(n.places.renamed), time.Until(end))
	}
	moveWait.Expire()
}
