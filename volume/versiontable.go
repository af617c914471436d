// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"maps"
	"sync"
	"sync/atomic"

	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/txn"
	"scoutfs/volume/coherence"
)

// versions records which files have a committed data version that no program has seen. It knows
// that only of files which this mount has created or changed, and only while the mount holds their
// lock for writing. The version of any other file counts as seen.
//
// Callers have locked the stripe of the inode, and seq is the number of the open transaction.
type versions struct {
	shards [64]versionShard
	gates  [64]syncs.RWMutex // see versionGate

	// lastUnseen has an unseen file of each stripe, so that its writes need no mutex. An entry
	// changes under the mutex of the file's shard.
	lastUnseen [1 << stripeBits]atomic.Uint64

	withoutSums, withoutDamage, withoutAppends, withoutCapabilities absences
}

type versionShard struct {
	mu      sync.Mutex
	seq     uint64                    // the transaction that changes describes; guarded by mu
	changes map[format.Ino]fileChange // guarded by mu
	groups  map[uint64]*versionGroup  // guarded by mu
}

type versionGroup struct {
	unseen     coherence.GroupBits
	created    coherence.GroupBits // files created in transaction createdSeq, which a crash before its commit undoes
	createdSeq uint64
}

// fileChange is what the open transaction has done to the data of a file.
type fileChange struct {
	isRaised   bool // the version is not the committed one
	isUnseen   bool // no program has seen that version
	isBorrowed bool // the file has blocks that the last commit gave to another file
	isZeroed   bool // the last commit has data in blocks that are preallocated now

	size uint64 // bytes from here on are not in exposed blocks, or lie behind the committed end

	from, to     uint64 // blocks that the latest writes have left in places that are not exposed
	runs, blocks uint64 // how many runs and blocks were relocated
}

// lock locks the shard of a group, and settles the changes of transactions before seq.
func (t *versions) lock(grp, seq uint64) *versionShard {
	h := &t.shards[grp*0x9e3779b97f4a7c15>>58]
	h.mu.Lock()
	if seq > h.seq {
		for ino, c := range h.changes {
			if c.isUnseen {
				h.groupLocked(ino).unseen.Set(ino)
			}
		}
		h.seq, h.changes = seq, nil
	}
	return h
}

func (h *versionShard) groupLocked(ino format.Ino) *versionGroup {
	g := h.groups[group(ino)]
	if g == nil {
		if h.groups == nil {
			h.groups = make(map[uint64]*versionGroup)
		}
		g = new(versionGroup)
		h.groups[group(ino)] = g
	}
	return g
}

func (h *versionShard) isCreatedLocked(ino format.Ino, seq uint64) bool {
	g := h.groups[group(ino)]
	return g != nil && g.createdSeq == seq && g.created.Has(ino)
}

func (h *versionShard) changeLocked(s *inodeEdit) fileChange {
	if c, ok := h.changes[s.ino]; ok {
		return c
	}
	return fileChange{size: s.old.Size}
}

func (h *versionShard) storeLocked(ino format.Ino, c fileChange) {
	if h.changes == nil {
		h.changes = make(map[format.Ino]fileChange)
	}
	h.changes[ino] = c
}

func (t *versions) isLastUnseen(ino format.Ino) bool {
	return t.lastUnseen[stripeOf(ino)].Load() == uint64(ino)
}

func (t *versions) isUnseenLocked(h *versionShard, ino format.Ino) bool {
	g := h.groups[group(ino)]
	if g == nil || !g.unseen.Has(ino) {
		return false
	}
	t.lastUnseen[stripeOf(ino)].Store(uint64(ino))
	return true
}

func (t *versions) clearUnseenLocked(h *versionShard, ino format.Ino) {
	if g := h.groups[group(ino)]; g != nil {
		g.unseen.Clear(ino)
		t.lastUnseen[stripeOf(ino)].CompareAndSwap(uint64(ino), 0)
	}
}

// isUnseen reports whether all blocks of a file may be overwritten in place.
func (t *versions) isUnseen(ino format.Ino, seq uint64) bool {
	if t.isLastUnseen(ino) {
		return true
	}
	h := t.lock(group(ino), seq)
	defer h.mu.Unlock()
	return t.isUnseenLocked(h, ino)
}

// exposure reports whether a file can have exposed blocks. c says which blocks those are.
func (t *versions) exposure(s *inodeEdit, seq uint64) (c fileChange, exposed bool) {
	h := t.lock(group(s.ino), seq)
	defer h.mu.Unlock()
	if t.isUnseenLocked(h, s.ino) {
		return c, false
	}
	c = h.changeLocked(s)
	return c, c.isBorrowed || !h.isCreatedLocked(s.ino, seq)
}

// update changes the record of a file.
func (t *versions) update(s *inodeEdit, seq uint64, fn func(*fileChange)) {
	h := t.lock(group(s.ino), seq)
	defer h.mu.Unlock()
	c := h.changeLocked(s)
	fn(&c)
	h.storeLocked(s.ino, c)
}

// create notes a new file.
func (t *versions) create(ino format.Ino, seq uint64) {
	h := t.lock(group(ino), seq)
	defer h.mu.Unlock()
	g := h.groupLocked(ino)
	if g.createdSeq != seq {
		g.created, g.createdSeq = coherence.GroupBits{}, seq
	}
	g.created.Set(ino)
	g.unseen.Set(ino)
}

// raise notes that a step which cannot fail any more has given a file a new version.
func (t *versions) raise(s *inodeEdit, seq uint64) {
	inItem := s.in.DataSeq == seq // then see needs no record
	if inItem && t.isLastUnseen(s.ino) {
		return
	}
	h := t.lock(group(s.ino), seq)
	defer h.mu.Unlock()
	c := h.changeLocked(s)
	if !c.isBorrowed && h.isCreatedLocked(s.ino, seq) {
		h.groupLocked(s.ino).unseen.Set(s.ino)
		return
	}
	if inItem && t.isUnseenLocked(h, s.ino) {
		return
	}
	c.isRaised, c.isUnseen = true, true
	c.size = min(c.size, blocksOf(s.in.Size)<<format.SmallShift) // blocks behind a cut are freed
	h.storeLocked(s.ino, c)
}

// borrow notes that a file gets blocks of another one, whose version may have been seen.
func (t *versions) borrow(s *inodeEdit, seq uint64) {
	h := t.lock(group(s.ino), seq)
	defer h.mu.Unlock()
	c := h.changeLocked(s)
	c.isUnseen = c.isUnseen || t.isUnseenLocked(h, s.ino)
	c.isBorrowed, c.isZeroed = true, true
	c.size, c.from, c.to = blocksOf(s.in.Size)<<format.SmallShift, 0, 0
	h.storeLocked(s.ino, c)
	t.clearUnseenLocked(h, s.ino)
}

// expose keeps the committed blocks of a file from being overwritten in place until the next
// commit. With isForAll that also holds for its newer blocks, which a record may have.
func (t *versions) expose(s *inodeEdit, seq uint64, isForAll bool) {
	h := t.lock(group(s.ino), seq)
	defer h.mu.Unlock()
	t.clearUnseenLocked(h, s.ino)
	if !isForAll {
		return
	}
	isCreated := h.isCreatedLocked(s.ino, seq)
	if isCreated {
		h.groupLocked(s.ino).created.Clear(s.ino)
	}
	c := h.changeLocked(s)
	c.isRaised, c.isZeroed = c.isRaised || isCreated, true
	c.size, c.from, c.to = max(c.size, blocksOf(s.in.Size)<<format.SmallShift), 0, 0
	h.storeLocked(s.ino, c)
}

// see notes that a program knows the version of a file. It reports whether a crash cannot leave the
// file with an earlier version.
func (t *versions) see(ino format.Ino, in *format.Inode, e *txn.Engine) (durable bool) {
	seq := e.Seq()
	h := t.lock(group(ino), seq)
	defer h.mu.Unlock()
	t.clearUnseenLocked(h, ino)
	c, ok := h.changes[ino]
	if ok {
		c.isUnseen = false
		h.changes[ino] = c
	}
	isCreated := h.isCreatedLocked(ino, seq)
	if !isCreated && in.DataSeq != seq && !c.isRaised {
		return true
	}
	if e.ForgoRecords() {
		return isCreated
	}
	// A record may have this version or an earlier one, with any of the file's blocks.
	if isCreated {
		h.groupLocked(ino).created.Clear(ino)
	}
	h.storeLocked(ino, fileChange{
		isRaised: true, isBorrowed: c.isBorrowed, isZeroed: true, size: blocksOf(in.Size) << format.SmallShift,
	})
	return false
}

// dropGroup forgets a group whose changes are committed, since other mounts can now read it.
func (t *versions) dropGroup(grp uint64) {
	t.withoutSums.dropGroup(grp)
	t.withoutDamage.dropGroup(grp)
	t.withoutAppends.dropGroup(grp)
	t.withoutCapabilities.dropGroup(grp)
	h := t.lock(grp, 0)
	defer h.mu.Unlock()
	maps.DeleteFunc(h.changes, func(ino format.Ino, _ fileChange) bool { return group(ino) == grp })
	if h.groups[grp] == nil {
		return
	}
	delete(h.groups, grp)
	for i := range t.lastUnseen {
		if ino := t.lastUnseen[i].Load(); group(format.Ino(ino)) == grp {
			t.lastUnseen[i].CompareAndSwap(ino, 0)
		}
	}
}
