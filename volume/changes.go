// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"math"
	"sync/atomic"

	"scoutfs/format"
	"scoutfs/txn"
)

// This file takes the read checksums from the chunks that a change overwrites, and keeps known
// damage known. A step that changes file data calls op.prepareChange before it touches any, and
// op.recordChange when it has raised the data version. Good data never looks damaged, because:
//
//   - The checksums go in a step of their own, which stays if the change fails.
//   - That step exposes the blocks of the file (version.go), unless an open run covers the chunks
//     (openruns.go). So no crash brings back the checksum of a chunk that was overwritten in place.
//
// See doc/reference/semantics.md#read-checksums.

// toTheEnd is the end of a range that has the rest of a file, however that grows.
const toTheEnd = math.MaxUint64

// dataChange is what a call does to the bytes [off, end) of a file.
type dataChange struct {
	off, end uint64
	waits    uint8 // what the call does, or waitPages if it cannot wait for a bad chunk

	isOpaque bool // the new bytes are not summed, so chunks lose their checksums also in holes
	isMove   bool // nothing is overwritten in place
}

// changeLog is what a step knows of the checksums and the damage of a file that it changes.
type changeLog struct {
	dataChange
	appends appendsRecord

	damage, storedDamage format.Damage
	isBlind              bool // a chunk that may be bad loses its checksum, since the call is to replace all of it

	sums fileSums
}

// keepsOnlyVersion reports whether recordChange stores nothing but the new data version.
func (l *changeLog) keepsOnlyVersion() bool {
	return !l.sums.isChanged() && !l.appends.isEnded && l.damage.Version == 0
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

// loadChangeLog sets s.log, which is nil for a file without checksums, damage or a record of
// appends. Without mayWait it fails unless the items are cached, and gives no file a first stamp.
func (o *op) loadChangeLog(s *inodeEdit, mayWait bool) error {
	s.log = nil
	known := &o.v.versions
	l := &o.logs[0]
	if s != &o.inodes[0] { // only a move of blocks changes the data of two files
		l = &o.logs[1]
	}
	l.appends.changes, l.appends.isEnded = nil, false
	l.dataChange, l.damage, l.isBlind = dataChange{}, format.Damage{}, false
	var hasSums bool
	if mayWait {
		hasSums = o.beginSums(&l.sums, s)
	} else {
		hasSums = l.sums.load(o, s, false)
	}
	if s.in.NextXattrID != 0 {
		if err := o.loadMarks(s, l, mayWait); err != nil {
			return err
		}
		if l.sums.lacksTables {
			known.withoutSums.add(s.ino)
		}
	}
	l.storedDamage = l.damage
	if hasSums || l.appends.changes != nil || l.damage.Version != 0 {
		s.log = l
	}
	return nil
}

// loadMarks loads what the archiver may have set.
func (o *op) loadMarks(s *inodeEdit, l *changeLog, mayWait bool) error {
	known := &o.v.versions
	if !known.withoutDamage.has(s.ino) {
		if err := o.loadDamage(s, l, mayWait); err != nil {
			return err
		}
	}
	if !known.withoutAppends.has(s.ino) {
		if err := o.loadAppends(s, &l.appends, mayWait); err != nil {
			return err
		}
	}
	if l.appends.changes != nil && l.sums.isAttached() {
		l.appends.changes = nil
	}
	return l.sums.err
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
// waits for nothing, and reports false if the write would change more than the stamp's version.
func (o *op) prepareOverwrite(s *inodeEdit, off, end uint64) bool {
	if o.loadChangeLog(s, false) != nil {
		return false
	}
	l := s.log
	if l == nil {
		return true
	}
	for at := chunkStart(off); at < end; at += format.ChunkSize {
		if l.sums.at(at) != 0 {
			return false
		}
	}
	return l.sums.err == nil && l.keepsOnlyVersion() && l.appends.changes == nil
}

// summedError is what a step returns that would overwrite chunks with checksums.
type summedError struct {
	s *inodeEdit
	dataChange
}

func (*summedError) Error() string { return "volume: checksums have to be removed first" }

// removeFirst is the step that follows e.
func (o *op) removeFirst(e *summedError) error {
	return o.changeItems(txn.Freeing, func() error {
		s := e.s
		if err := o.prepare(s, e.dataChange, true); err != nil || s.log == nil {
			return err
		}
		l := s.log
		if l.damage != l.storedDamage {
			if err := o.recordDamage(s, 0); err != nil {
				return err
			}
		}
		return o.storeSums(&l.sums)
	})
}

// prepareChange takes the checksums from the chunks whose data a change replaces.
func (o *op) prepareChange(s *inodeEdit, c dataChange) error { return o.prepare(s, c, false) }

// prepare is prepareChange. isOwnStep says that the step does not change the data.
func (o *op) prepare(s *inodeEdit, c dataChange, isOwnStep bool) error {
	if err := o.loadChangeLog(s, true); err != nil || s.log == nil {
		return err
	}
	l, f := s.log, &s.log.sums
	l.dataChange = c
	if c.off >= c.end {
		return nil
	}
	if l.appends.changes != nil && c.off < s.in.Size {
		l.appends.isEnded = true
		o.v.versions.expose(s, o.tx.Seq(), true)
	}
	if l.damage.Version != 0 && f.firstCopied() == 0 {
		l.damage.NeedsDecision = true
	}
	// The copy could no longer heal the last chunk as a whole.
	if c.end > f.size && f.stamp.Has(format.StampIsCopied) && f.size%format.ChunkSize != 0 {
		if err := o.checkKept(s, f.size-1); err != nil {
			return err
		}
	}
	off, end := f.replaced(c)
	if off >= end || f.err != nil {
		return f.err
	}
	// A damaged file keeps its checksums if the change fails, so nothing is overwritten in place.
	isDamaged := o.isDamaged(s)
	if !isOwnStep && !isDamaged && !c.isMove {
		return &summedError{s, c}
	}
	if err := o.checkReplaced(s, off, end); err != nil {
		return err
	}
	o.removeReplaced(s, off, end, isDamaged)
	return f.err
}

// isReplaced reports whether a change takes the checksum from the chunk that starts at an offset.
func (f *fileSums) isReplaced(c dataChange, at uint64) bool {
	return f.at(at) != 0 && (c.isOpaque || f.hasData(max(at, c.off), min(at+f.lengthOf(at), c.end)))
}

// isVast reports whether the bytes [off, end) have more tables than a step can change.
func isVast(off, end uint64) bool { return end-off > sumsPerStep*format.TableSpan }

// replaced returns the bytes from the first to the last chunk whose checksum a change takes.
func (f *fileSums) replaced(c dataChange) (off, end uint64) {
	first, last := chunkStart(c.off), min(c.end, f.size)
	if first >= last || c.off >= f.size && !c.isOpaque {
		return 0, 0
	}
	if isVast(first, last) && f.hasHead() && !f.head.Covers(first, last) && (c.isOpaque || f.hasData(first, last)) {
		return first, last
	}
	if isVast(first, last) { // no table counts
		first = chunkStart(last - 1)
	}
	for at := first; at < last; at += format.ChunkSize {
		if !f.isReplaced(c, at) {
			continue
		}
		if end == 0 {
			off = at
		}
		end = at + f.lengthOf(at)
	}
	return off, end
}

// removeReplaced removes the checksums in the result of [fileSums.replaced].
func (o *op) removeReplaced(s *inodeEdit, off, end uint64, isDamaged bool) {
	l, f := s.log, &s.log.sums
	isInRun := !isDamaged && !l.isMove && !isVast(off, end) && f.coverRemoval(off, end)
	if isDamaged {
		o.v.versions.expose(s, o.tx.Seq(), true)
	}
	if isVast(off, end) {
		if isExact := f.void(off, end); !isExact && isDamaged {
			l.loseSightOfDamage(&s.in)
		}
		return
	}
	if isInRun && l.damage == l.storedDamage {
		o.tx.RecordsOverwrite() // after a crash the run voids these checksums
	}
	hadLoss := f.hasLoss
	for at := off; at < end; at += format.ChunkSize {
		if f.isReplaced(l.dataChange, at) {
			f.put(at, 0)
		}
	}
	f.hasLoss = hadLoss || !isInRun
}

// loseSightOfDamage notes that wrong bytes may stay in a chunk that loses its checksum.
func (l *changeLog) loseSightOfDamage(in *format.Inode) {
	if l.damage.Version == 0 {
		l.damage.Version = in.DataVersion
	}
	l.damage.NeedsDecision = true
}

// checkReplaced checks the chunks in [off, end) of which a change keeps a part. Otherwise their
// damage would pass for a part of the new version. It also sets isBlind.
func (o *op) checkReplaced(s *inodeEdit, off, end uint64) error {
	l := s.log
	if off < l.off {
		if err := o.checkKept(s, off); err != nil {
			return err
		}
		off = min(off+format.ChunkSize, end)
	}
	if last := chunkStart(end - 1); off < end && l.end < min(last+format.ChunkSize, s.in.Size) {
		if err := o.checkKept(s, last); err != nil {
			return err
		}
		end = last
	}
	if off >= end || l.damage.Version == 0 {
		return nil
	}
	l.isBlind = end-off > stageBytes
	if !l.isBlind {
		l.isBlind = o.checkBlocks(s, off>>format.SmallShift, blocksOf(end)) != nil
	}
	return nil
}

// checkKept checks the chunk with an offset.
func (o *op) checkKept(s *inodeEdit, off uint64) error {
	l := s.log
	// A program must be able to replace a damaged file in small writes.
	isRewrite := l.damage.Version != 0 && l.off <= l.damage.Replaced
	err := o.checkBlocks(s, off>>format.SmallShift, off>>format.SmallShift+1)
	if _, isBad := err.(badChunkError); isBad && (l.waits == waitPages || isRewrite) {
		l.loseSightOfDamage(&s.in)
		return nil
	}
	return o.awaitHealing(err, l.waits)
}

// recordChange stores what prepareChange has found, for the size and the data version that s.in has
// now. The call has replaced its bytes up to the offset done. The inode must be stored afterwards.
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
	if err := o.storeAppends(s, &l.appends); err != nil {
		return err
	}
	if l.sums.stamp != 0 {
		l.sums.resize(s.in.Size)
	}
	return l.sums.store()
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
	x := xattrChange{name: name, val: val, tags: tagged{set: format.TagHide}}
	if val == nil {
		x.flags = XattrReplace
	}
	_, err := o.storeXattr(s, &x)
	if err == errNoAttr {
		return nil
	}
	return err
}

// isHealable reports whether the bytes [off, end) of a damaged file are still those of an earlier
// data version. A file that never rests could not be healed otherwise.
func (o *op) isHealable(s *inodeEdit, version, off, end uint64) (bool, error) {
	if err := o.loadChangeLog(s, true); err != nil || s.log == nil {
		return false, err
	}
	f := &s.log.sums
	isHealable := version < s.in.DataVersion && o.isDamaged(s)
	for at := chunkStart(off); at < end && isHealable; at += format.ChunkSize {
		isHealable = f.isInCopy(at, version)
	}
	return isHealable && f.err == nil, f.err
}

// isDamaged reports whether a file with a log has known damage or a bad chunk.
func (o *op) isDamaged(s *inodeEdit) bool { return s.log.damage.Version != 0 || o.v.bad.hasAny(s.ino) }
