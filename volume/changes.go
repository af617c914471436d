// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"math"
	"slices"
	"sync/atomic"

	"scoutfs/format"
)

// This file keeps the read checksums of the chunks that a change leaves alone, and keeps known
// damage known. A step that changes file data calls op.prepareChange before it touches any, and
// op.recordChange when it has raised the data version. Healing cannot take back a write, because:
//
//   - The record of changes names the data version up to which it is complete. A change that does
//     not keep the record, as by release 0.5 or the original, therefore voids all checksums.
//   - An addition to the record exposes the blocks of the file (version.go). So no chunk is
//     overwritten in place while the committed record leaves it its checksum.
//
// See doc/reference/semantics.md#read-checksums.

// toTheEnd is the end of a range that has the rest of a file, however that grows.
const toTheEnd = math.MaxUint64

// changeRecord is an xattr with changes, as a step has it.
type changeRecord struct {
	name     string
	changes  format.Changes // nil if the file has no valid record
	key      format.Key     // the item of the record, if isStored
	isStored bool
	hasGrown bool
}

// changeLog is what a step knows of the checksums and the damage of a file that it changes.
type changeLog struct {
	off, end uint64 // the bytes that the call changes

	changeRecord                // the record for the checksums, in room
	watches      []changeRecord // see watches.go

	damage, storedDamage format.Damage
	isBlind              bool // a chunk loses its checksum unchecked, since the call is to replace all of it

	room [format.MaxChangesSize]byte
}

// keepsOnlyVersion reports whether recordChange stores nothing but the new data version.
func (l *changeLog) keepsOnlyVersion() bool {
	isNew := l.changes != nil && !l.isStored
	hasGrown := l.hasGrown || slices.ContainsFunc(l.watches, func(w changeRecord) bool { return w.hasGrown })
	return !isNew && !hasGrown && l.damage.Version == 0
}

// absences spares repeated changes of a file the search for something that it lacks. It has one
// file of each stripe, and only while the mount holds that file's lock for writing.
type absences [1 << stripeBits]atomic.Uint64

func (a *absences) has(ino format.Ino) bool { return a[stripeOf(ino)].Load() == uint64(ino) }
func (a *absences) add(ino format.Ino)      { a[stripeOf(ino)].Store(uint64(ino)) }
func (a *absences) remove(ino format.Ino)   { a[stripeOf(ino)].CompareAndSwap(uint64(ino), 0) }

func (a *absences) dropGroup(grp uint64) {
	for i := range a {
		if ino := a[i].Load(); group(format.Ino(ino)) == grp {
			a[i].CompareAndSwap(ino, 0)
		}
	}
}

// findChanges copies a record of a file to room, or returns nil if the file has no valid one.
// Without mayWait it fails unless the items are cached.
func (o *op) findChanges(s *inodeEdit, name string, room []byte, mayWait bool) (format.Changes, xattr, error) {
	x, val, err := o.seekXattr(s.lk, s.ino, name, mayWait)
	if err == errNoAttr {
		return nil, x, nil
	}
	if err != nil || x.parts > 1 || !format.Changes(val).Reaches(s.in.DataVersion) {
		return nil, x, err
	}
	return append(room[:0], val...), x, nil
}

// loadChangeLog sets s.log, which is nil for a file without valid checksums, watches or damage.
func (o *op) loadChangeLog(s *inodeEdit, mayWait bool) error {
	s.log = nil
	known := &o.v.versions
	lacksSums := s.in.NextXattrID == 0 || known.withoutSums.has(s.ino)
	lacksDamage := s.in.NextXattrID == 0 || known.withoutDamage.has(s.ino)
	lacksWatches := s.in.NextXattrID == 0 || known.withoutWatches.has(s.ino)
	if lacksSums && lacksDamage && lacksWatches {
		return nil
	}
	l := &o.logs[0]
	if s != &o.inodes[0] { // only a move of blocks changes the data of two files
		l = &o.logs[1]
	}
	l.changeRecord = changeRecord{name: format.ChangesName}
	l.watches = nil
	l.damage, l.isBlind = format.Damage{}, false
	if !lacksSums {
		if err := o.loadChanges(s, l, mayWait); err != nil {
			return err
		}
	}
	if !lacksDamage {
		if err := o.loadDamage(s, l, mayWait); err != nil {
			return err
		}
	}
	if !lacksWatches {
		if err := o.loadWatches(s, l, mayWait); err != nil {
			return err
		}
	}
	if err := o.ignoreIfAttached(s, l, mayWait); err != nil {
		return err
	}
	l.storedDamage = l.damage
	if l.changes != nil || l.watches != nil || l.damage.Version != 0 {
		s.log = l
	}
	return nil
}

// ignoreIfAttached drops the records of a block device, which overwrites its file without a new
// version.
func (o *op) ignoreIfAttached(s *inodeEdit, l *changeLog, mayWait bool) error {
	if s.in.NextXattrID < markedIDs || l.changes == nil && l.watches == nil {
		return nil
	}
	_, _, err := o.seekXattr(s.lk, s.ino, markName, mayWait)
	if err == errNoAttr {
		return nil
	}
	l.changes = nil
	l.watches = nil
	return err
}

var changesHash = format.XattrNameHash(format.ChangesName)

// loadChanges reads the record of a file, or begins one if the tables have the present version.
func (o *op) loadChanges(s *inodeEdit, l *changeLog, mayWait bool) error {
	changes, x, err := o.findChanges(s, format.ChangesName, l.room[:], mayWait)
	if err != nil {
		return err
	}
	l.isStored = changes != nil
	l.key = format.KeyXattr(s.ino, changesHash, x.id, 0)
	if changes == nil {
		_, first, err := o.seekXattr(s.lk, s.ino, format.FirstSums, mayWait)
		if err != nil && err != errNoAttr {
			return err
		}
		if version := format.Sums(first).Version(); version == 0 || version != s.in.DataVersion {
			o.v.versions.withoutSums.add(s.ino)
			return nil
		}
		changes = format.AppendChanges(l.room[:0], s.in.DataVersion)
	}
	l.changes = changes
	return nil
}

func (o *op) loadDamage(s *inodeEdit, l *changeLog, mayWait bool) error {
	_, val, err := o.seekXattr(s.lk, s.ino, format.DamageName, mayWait)
	if err == errNoAttr {
		o.v.versions.withoutDamage.add(s.ino)
		return nil
	}
	l.damage = format.ParseDamage(string(val))
	return err
}

// prepareOverwrite is prepareChange for a write in place that shares the stripe of its file. It
// waits for nothing, and reports false if the write would change more than the record's version.
func (o *op) prepareOverwrite(s *inodeEdit, off, end uint64) bool {
	if o.loadChangeLog(s, false) != nil {
		return false
	}
	l := s.log
	if l == nil {
		return true
	}
	lacks := func(r changeRecord) bool { return r.changes != nil && !r.changes.Covers(off, end) }
	return l.keepsOnlyVersion() && !lacks(l.changeRecord) && !slices.ContainsFunc(l.watches, lacks)
}

// prepareChange takes the checksums from the chunks with the bytes [off, end) of a file, and from
// the last chunk if the file grows. waits says what the call does, or is waitPages if the call
// cannot wait for a bad chunk.
func (o *op) prepareChange(s *inodeEdit, off, end uint64, waits uint8) error {
	if err := o.loadChangeLog(s, true); err != nil || s.log == nil {
		return err
	}
	l := s.log
	l.off = off
	l.end = end
	if off >= end {
		return nil
	}
	isAppend := off >= s.in.Size
	if end >= s.in.Size {
		off = min(off, s.in.Size)
		end = toTheEnd
	}
	o.addToWatches(s, off, end, isAppend)
	if l.changes == nil {
		l.damage.NeedsDecision = l.damage.Version != 0
		return nil
	}
	if l.changes.Covers(off, end) {
		return nil
	}
	if err := o.checkEdges(s, off, end, waits); err != nil {
		return err
	}
	nextChunk := (off + format.ChunkSize - 1) / format.ChunkSize * format.ChunkSize
	l.isBlind = nextChunk < s.in.Size && nextChunk+format.ChunkSize <= end
	isExact := o.addChange(s, &l.changeRecord, off, end)
	if !isExact && (l.damage.Version != 0 || o.v.bad.hasAny(s.ino, l.changes.Touches)) {
		l.loseSightOfDamage(&s.in)
	}
	return nil
}

// addChange is [format.Changes.Add] for a record that has to be committed first.
func (o *op) addChange(s *inodeEdit, r *changeRecord, off, end uint64) (isExact bool) {
	r.changes, isExact = r.changes.Add(off, end)
	r.hasGrown = true
	o.v.versions.expose(s.ino, o.tx.Seq())
	return isExact
}

// loseSightOfDamage notes that wrong bytes may stay in a chunk that loses its checksum.
func (l *changeLog) loseSightOfDamage(in *format.Inode) {
	if l.damage.Version == 0 {
		l.damage.Version = in.DataVersion
	}
	l.damage.NeedsDecision = true
}

// checkEdges checks the chunks of which a change of the bytes [off, end) keeps a part. Otherwise
// their damage would pass for a part of the new version.
func (o *op) checkEdges(s *inodeEdit, off, end uint64, waits uint8) error {
	l := s.log
	isDamaged := l.damage.Version != 0
	// A program must be able to replace a damaged file in small writes.
	isRewrite := isDamaged && off <= l.damage.Replaced
	checked := uint64(toTheEnd)
	for _, edge := range [...]uint64{off, end} {
		start := edge - edge%format.ChunkSize
		if start == edge || start >= s.in.Size || start == checked || l.changes.Touches(start, edge) {
			continue
		}
		checked = start
		isChecked, err := o.checkBlocks(s, start>>format.SmallShift, start>>format.SmallShift+1)
		_, isBad := err.(badChunkError)
		switch {
		case isBad && (waits == waitPages || isRewrite), err == nil && !isChecked && isDamaged:
			l.loseSightOfDamage(&s.in)
		case err != nil:
			return o.awaitHealing(err, waits)
		}
	}
	return nil
}

// recordChange stores what prepareChange has found, for the data version that s.in has now. The
// call has replaced its bytes up to the offset done. The inode must be stored afterwards.
func (o *op) recordChange(s *inodeEdit, done uint64) error {
	l := s.log
	if l == nil {
		return nil
	}
	if l.damage.Version != 0 {
		if err := o.recordDamage(s, done); err != nil {
			return err
		}
	}
	for i := range l.watches {
		if err := o.storeRecord(s, &l.watches[i]); err != nil {
			return err
		}
	}
	return o.storeRecord(s, &l.changeRecord)
}

func (o *op) storeRecord(s *inodeEdit, r *changeRecord) error {
	if r.changes == nil || !r.hasGrown && r.changes.Base() == s.in.DataVersion {
		return nil
	}
	r.changes.Reach(s.in.DataVersion)
	if r.isStored && !r.hasGrown {
		item := appendXattrHead(o.val[:0], r.name, len(r.changes))
		return o.tx.Update(s.lk, &r.key, append(item, r.changes...))
	}
	// Without checksums the next writes cost less. A damaged file needs the record to be healed.
	if r.changes.Covers(0, max(s.in.Size, 1)) && s.log.damage.Version == 0 {
		r.changes = nil
	}
	return o.storeHidden(s, r.name, r.changes)
}

func (o *op) recordDamage(s *inodeEdit, done uint64) error {
	l := s.log
	d := &l.damage
	if l.off <= d.Replaced {
		d.Replaced = max(d.Replaced, done)
	}
	// The call may end here, and leave old bytes that count as changed. An append has none.
	if l.isBlind && max(done, l.off) < min(l.end, s.old.Size) {
		d.NeedsDecision = true
	}
	switch {
	case d.Replaced >= s.in.Size:
		*d = format.Damage{}
		return o.storeHidden(s, format.DamageName, nil)
	case *d == l.storedDamage:
		return nil
	}
	return o.storeHidden(s, format.DamageName, []byte(d.String()))
}

// storeHidden sets an xattr with the tag hide, or removes it if val is nil and it exists.
func (o *op) storeHidden(s *inodeEdit, name string, val []byte) error {
	_, err := o.storeXattr(s, sumsChange(name, val))
	if err == errNoAttr {
		return nil
	}
	return err
}

// isHealable reports whether the bytes [off, end) of a damaged file are still those of the earlier
// data version that its checksums have. A file that never rests could not be healed otherwise.
func (o *op) isHealable(s *inodeEdit, version, off, end uint64) (bool, error) {
	if err := o.loadChangeLog(s, true); err != nil || s.log == nil || s.log.changes == nil {
		return false, err
	}
	l := s.log
	return o.isDamaged(s) && l.changes.Base() == version && !l.changes.Touches(off, end), nil
}

// isDamaged reports whether a file with a log has known damage or a bad chunk.
func (o *op) isDamaged(s *inodeEdit) bool {
	anywhere := func(_, _ uint64) bool { return true }
	return s.log.damage.Version != 0 || o.v.bad.hasAny(s.ino, anywhere)
}
