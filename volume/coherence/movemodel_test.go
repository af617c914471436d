// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"time"

	"scoutfs/format"
)

// This adds the parents of directories to the model of names. A round has to find each directory
// that the kernel has in an old parent. The kernel of the model never refuses a move.

type moveWorld struct {
	own     nameDir       // only its cluster lock, which is that of the entries
	refs    [4]uint64     // by inode, up to 2
	parents [4]format.Ino // where the kernel has each inode, or 0
}

var moveScenarios = []nameScenario{
	{
		name: "move beside the first lookup", moves: true,
		threads: []nameCalls{{walkIn(0)}, {swapThere}},
		faults:  []string{"the losses are counted from the reply on", "only the directory's lock counts in a request"},
	},
	{
		name: "move after the lock was given back", moves: true,
		threads: []nameCalls{{listIn(0)}, {giveOwnLockBack, swapThere}},
		faults:  []string{"the losses are counted from the reply on", "only the parent's lock counts in a request"},
	},
	{
		name: "move beside a round", moves: true, before: nameCalls{listIn(0), replaceThere(0, 1)},
		threads: []nameCalls{{runRound}, {giveOwnLockBack, swapThere}},
		faults:  []string{"a round leaves the directory's lock away"},
	},
	{
		name: "exchange beside a list", moves: true, before: nameCalls{replaceThere(1, 2), listIn(0), listIn(1)},
		threads: []nameCalls{{listIn(0)}, {swapThere}},
	},
	{
		name: "move over another directory", moves: true, before: nameCalls{replaceThere(1, 2), listIn(1)},
		threads: []nameCalls{{listIn(0)}, {replaceThere(1, 0), swapThere}},
	},
	{
		name: "move back after a rename", moves: true, before: nameCalls{listIn(0)},
		threads: []nameCalls{{changeHere("rename")}, {giveOwnLockBack, swapThere}},
	},
}

func (w *nameWorld) takeOwnLock() {
	if w.moves != nil {
		w.await("the entry's lock", func() bool { return !w.moves.own.revoking })
		w.moves.own.away = false
	}
}

// giveOwnLockBack is what the mount does with an idle lock, or for a chmod of the other mount.
func giveOwnLockBack(w *nameWorld) {
	w.revoke(&w.moves.own, 1)
	w.moves.own.revoking = false
}

// place reads the inode of an entry, whose parent's lock may be gone by then, and records its name.
// It reports whether the reply may show the inode.
func (w *nameWorld) place(q Naming, entry int, isLookup bool) bool {
	if w.moves == nil {
		return true
	}
	n, ino := &w.names, format.Ino(entry)
	w.takeOwnLock()
	w.moves.refs[ino] = min(2, w.moves.refs[ino]+1)
	w.happen("has read an inode")
	if !n.Place(q, "x", ino) {
		if isLookup {
			n.Move(q, "x", ino, OwnThread)
		}
		return isLookup
	}
	switch w.fault {
	case "the losses are counted from the reply on":
		n.places.suspects[ino] = false
	case "only the directory's lock counts in a request":
		n.places.suspects[ino] = n.leases.isLostSince(ino, q.losses)
	case "only the parent's lock counts in a request":
		n.places.suspects[ino] = n.leases.isLostSince(q.dir, q.losses)
	}
	if !n.places.suspects[ino] {
		delete(n.places.suspects, ino)
	}
	return true
}

func (w *nameWorld) setParent(e *nameDentry, dir int) {
	if w.moves != nil && e != nil {
		w.moves.parents[e.ino] = nameIn(dir).Dir
	}
}

// showRename is the part of this mount's rename that runs under all of its cluster locks.
func (w *nameWorld) showRename(moved, back int) {
	if w.moves != nil {
		w.moves.own.away = false
		w.names.RenamedDirectory(format.Ino(moved), nameIn(1))
		w.names.RenamedDirectory(format.Ino(back), nameIn(0))
	}
}

func runRound(w *nameWorld) { w.names.moveAll(nil) }

func checkParents(w *nameWorld) {
	for dir, d := range w.dirs {
		if parent := w.moves.parents[d.truth]; d.truth != 0 && parent != 0 && parent != nameIn(dir).Dir {
			w.failf("a round leaves inode %d in its old parent", d.truth)
		}
	}
}

func (w *nameWorld) hashMoves() (h uint64) {
	if w.moves == nil {
		return 0
	}
	h = mix(h, flags(w.moves.own.revoking, w.moves.own.away), int(w.names.leases.lastLoss[groupStripeOf(1)]))
	for ino := range format.Ino(len(w.aliases)) {
		p := w.names.places.of[ino]
		h = mix(h, w.moves.refs[ino], uint64(w.moves.parents[ino]), uint64(p.name.Dir), p.losses)
		h = mix(h, flags(p.unsure, w.names.places.suspects[ino]))
	}
	return h
}

// The next methods implement the rest of [NameConn] and [NameVolume].

func (*nameWorld) InvalInode(format.Ino, int64, int64) bool { return true }
func (*nameWorld) MoveName(format.Ino, Name) error          { return nil }
func (w *nameWorld) ParentOf(ino format.Ino) format.Ino     { return w.moves.parents[ino] }
func (w *nameWorld) References(ino format.Ino) uint64       { return w.moves.refs[ino] }

func (w *nameWorld) LookUp(n Name) error {
	dir := int(group(n.Dir)) - 1
	w.permit(dir)
	w.lookUp(dir, false)
	return nil
}

func (w *nameWorld) PathOf(ino format.Ino, _ time.Time) []Name {
	w.takeOwnLock()
	for dir, d := range w.dirs {
		if d.truth == int(ino) {
			w.note(dir)
			return []Name{nameIn(dir)}
		}
	}
	return nil
}
