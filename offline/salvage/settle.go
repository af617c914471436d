// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/format"
)

// note records what the salvage does to a file. The worst outcome counts.
func (p *patient) note(o Outcome, detail string) {
	if p.result == nil {
		p.result = &File{Ino: p.ino, Outcome: o}
	}
	p.result.Outcome = min(p.result.Outcome, o)
	p.result.Details = append(p.result.Details, detail)
}

func (p *patient) remove() {
	p.isGone, p.formerly, p.links = true, append(p.formerly, p.links...), nil
}

func (p *patient) lose(why string) {
	p.result = nil
	p.note(Lost, why)
	p.remove()
}

// typeOf returns the type bits of a file's mode, or 0 if nothing shows them.
func (r *rebuild) typeOf(p *patient) uint32 {
	switch {
	case p.hasInode():
		return p.kind()
	case p.ino == format.RootIno, r.hasEntries(p):
		return unix.S_IFDIR
	case len(p.links) > 0:
		return uint32(format.DirentDT(p.links[0].typ)) << 12
	case p.record != nil:
		return p.record.Type()
	case p.dataSeq > 0, len(p.extents) > 0:
		return unix.S_IFREG
	}
	return 0
}

// settle decides on the attributes and the contents of a file.
func (r *rebuild) settle(p *patient) {
	if !r.exists(p) {
		p.remove()
		return
	}
	kind := r.typeOf(p)
	if p.record != nil && p.record.Type() != kind {
		p.record = nil
	}
	if p.record != nil && r.stale.has(format.KeyInode(p.ino)) && p.hasInode() && p.record.Version > p.in.DataVersion {
		p.isStale, p.hasStaleData = true, true
	}
	hadInode := p.hasInode()
	hadTorn := p.dropBadXattrs()
	r.noteLostEntries(p)
	switch kind {
	case unix.S_IFREG:
		r.settleData(p)
	case unix.S_IFLNK:
		r.settleTarget(p)
	case unix.S_IFDIR:
	default:
		if !hadInode && p.record == nil {
			p.lose("its inode is lost, and " + r.noRecord())
		}
	}
	if p.isGone {
		return
	}
	if kind != unix.S_IFREG {
		p.setExtents(nil)
	}
	if kind != unix.S_IFLNK {
		p.target = nil
	}
	r.settleAttributes(p, kind, hadInode)
	r.settleXattrs(p, hadInode, hadTorn)
	if p.result != nil && p.in.OfflineBlocks > 0 && !p.hasCopyMark() {
		p.note(Unsure, "it is offline, and its contents may be lost: the archiver has no record of a copy")
	}
	mayBeRenamed, _, _ := r.mayBeStale(p.ino, typeSpan(p.ino, format.TypeBackref, format.TypeBackref))
	if mayBeRenamed && !p.isCurrent && slices.ContainsFunc(p.links, r.isOnlyInHoles) {
		p.note(Unsure, "changes of its names may be lost")
	}
	for i := range p.links {
		p.links[i].typ = format.DirentType(p.in.Mode)
	}
}

func (r *rebuild) noRecord() string {
	if len(r.archives) == 0 {
		return "no archive was read"
	}
	return "the archive does not have it"
}

// dropBadXattrs removes xattrs that lack parts, and those that a newer one has replaced.
func (p *patient) dropBadXattrs() (hadTorn bool) {
	newest := make(map[string]uint64)
	for _, x := range p.xattrs {
		newest[x.name], p.in.NextXattrID = max(newest[x.name], x.id), max(p.in.NextXattrID, x.id+1)
	}
	p.xattrs = slices.DeleteFunc(p.xattrs, func(x xattr) bool {
		hadTorn = hadTorn || x.isTorn() && x.id == newest[x.name]
		return x.isTorn() || x.id < newest[x.name]
	})
	p.isChanged = p.isChanged || hadTorn
	return hadTorn
}

// noteLostEntries remembers how many bytes of names a directory should have.
func (r *rebuild) noteLostEntries(p *patient) {
	if p.isDir() && !p.isStale && r.lost.meets(typeSpan(p.ino, format.TypeDirent, format.TypeDirent)) {
		p.nameBytes = p.in.Size
	}
}

func (r *rebuild) settleTarget(p *patient) {
	switch {
	case p.hasTarget():
	case p.record != nil && len(p.record.Target) > 0 && len(p.record.Target) < format.MaxSymlink:
		p.target, p.isChanged = append([]byte(p.record.Target), 0), true // a target never changes
		p.note(Restored, "its target is from "+p.source)
	default:
		p.lose("its target is lost, and " + r.noRecord())
	}
	p.in.Size = uint64(len(p.target))
}

// settleData decides on the extents of a regular file. It leaves no file in its place whose
// contents are known to be incomplete.
func (r *rebuild) settleData(p *patient) {
	keys := typeSpan(p.ino, format.TypeExtent, format.TypeExtent)
	mayBeStale, wasWritten, staleSeq := r.mayBeStale(p.ino, keys)
	isDoubtful := func(e extent) bool {
		return mayBeStale && e.Blkno != 0 && e.seq <= staleSeq && r.stale.has(e.key(p.ino))
	}
	isKnown := p.hasInode() && !p.hasStaleData
	isSure := isKnown && r.hasLastVersion(p)
	hasCopy := isKnown &&
		(p.hasCopyMark() || p.record != nil && p.record.Version == p.in.DataVersion && hasCopies(p.record))
	mayBeReplaced := wasWritten &&
		slices.ContainsFunc(p.extents, func(e extent) bool { return isDoubtful(e) && e.seq < p.in.DataSeq })
	r.dropStaleExtents(p)
	if isSure && hasCopy && (mayBeReplaced || p.isStale || r.mayBeOld(p)) {
		// The blocks may have been released, and used by a file that is lost.
		p.extents = slices.DeleteFunc(p.extents, isDoubtful)
	}
	online, _ := blocksOf(p.extents)
	switch {
	case isKnown && (p.hasAllExtents() || !r.lost.meets(keys)):
		p.setExtents(p.extents)
		if !isSure || mayBeReplaced && slices.ContainsFunc(p.extents, isDoubtful) {
			p.note(Unsure, "its contents may not be the last")
		} else if r.unsureSeqs[p.in.DataSeq] && online > 0 {
			p.note(Unsure, "a mount died while it wrote the file, so its contents may be incomplete")
		}
	case isSure && (hasCopy || online == p.in.OnlineBlocks && !slices.ContainsFunc(p.extents, isDoubtful)):
		if hasCopy && !p.hasCopyMark() {
			p.takeMarks()
		}
		p.fillOffline()
		p.note(Restored, "its lost extents are offline now")
	case isKnown && p.hasCopyMark() && (p.record == nil || p.record.Version <= p.in.DataVersion):
		r.keepFragment(p)
		p.extents, p.hasLostData = nil, true
		p.fillOffline()
		p.note(Older, "its last changes may be lost, so it has the contents of its last known copy")
	default:
		r.restoreData(p)
	}
}

// isConfirmed reports whether the volume has an index item of a file, and has lost no later one.
func (r *rebuild) isConfirmed(p *patient, k format.Key) bool {
	_, isIndexed := p.old[k]
	return isIndexed && !r.lost.meets(indexSpan(k.Type, k.Second))
}

// mayBeOld reports whether a lost leaf may have had a newer inode item of a file.
func (r *rebuild) mayBeOld(p *patient) bool {
	mayBeStale, _, seq := r.mayBeStale(p.ino, keySpan(format.KeyInode(p.ino)))
	return mayBeStale && p.inodeSeq <= seq && !r.isConfirmed(p, format.KeyMetaSeq(p.in.MetaSeq, p.ino))
}

// hasLastVersion reports whether the inode item of a file describes its last contents.
func (r *rebuild) hasLastVersion(p *patient) bool {
	shown := r.remains.files[p.ino]
	return !p.isStale && !r.mayBeOld(p) || r.isConfirmed(p, format.KeyDataSeq(p.in.DataSeq, p.ino)) ||
		shown != nil && shown.hasInode() && shown.in.DataVersion == p.in.DataVersion && shown.in.DataSeq == p.in.DataSeq
}

// dropStaleExtents removes the extents that a newer one overlaps, and those in a hole whose blocks
// have another owner by now.
func (r *rebuild) dropStaleExtents(p *patient) {
	var kept []extent // ascending
	slices.SortStableFunc(p.extents, func(a, b extent) int { return cmp.Compare(b.seq, a.seq) })
	for _, e := range p.extents {
		i, _ := slices.BinarySearchFunc(kept, e.start, func(o extent, start uint64) int {
			return cmp.Compare(o.end()-1, start)
		})
		isDisputed := e.Blkno != 0 && r.stale.has(e.key(p.ino)) && r.disputed.HasAny(uint64(e.Blkno), e.n)
		if !isDisputed && (i == len(kept) || kept[i].start >= e.end()) {
			kept = slices.Insert(kept, i, e)
		}
	}
	p.extents = kept
}

// fillOffline makes all of a file offline that has no extent.
func (p *patient) fillOffline() {
	list, at := p.extents, uint64(0)
	blocks := (p.in.Size + format.SmallSize - 1) >> format.SmallShift
	for _, e := range append(slices.Clone(p.extents), extent{start: blocks}) {
		if end := min(e.start, blocks); at < end {
			list = append(list, extent{start: at, n: end - at, Flags: format.ExtentOffline})
		}
		at = e.end()
	}
	p.setExtents(list)
	p.isChanged = true
}

// restoreData gives a file the contents that the archive has, or removes it. What is left of newer
// contents becomes another file.
func (r *rebuild) restoreData(p *patient) {
	e := p.record
	isUsable := e != nil && (!e.HasData() || hasCopies(e))
	dataSeq := p.dataSeq
	if p.hasInode() && !p.hasStaleData && r.hasLastVersion(p) {
		dataSeq = p.in.DataSeq
	} else if p.hasInode() && dataSeq <= p.in.DataSeq || r.stale.meets(indexSpan(format.TypeDataSeq, dataSeq)) {
		dataSeq = 0 // the index has lost the newest
	}
	isCurrent := isUsable && dataSeq > 0 && dataSeq <= e.Seq
	why := "its inode is lost"
	if p.hasStaleData {
		why = "its last changes are lost"
	} else if p.hasInode() {
		why = "some of its extents are lost"
	}
	if !isCurrent {
		r.keepFragment(p)
	}
	p.hasLostData = !isCurrent
	if !isUsable {
		p.lose(why + ", and " + r.noRecord())
		return
	}
	p.extents, p.in.Size, p.in.DataVersion, p.in.DataSeq = nil, uint64(e.Size), e.Version, r.seq
	p.in.Mtime, p.in.Flags = timespecOf(e.Mtime), p.in.Flags&^format.InodeTruncate
	p.takeMarks()
	p.fillOffline()
	if isCurrent {
		p.note(Restored, "its contents are known from "+p.source)
	} else {
		p.note(Older, why+", so it has its contents of "+timeText(e.Mtime)+", which may not be the last")
	}
}

func (r *rebuild) settleAttributes(p *patient, kind uint32, hadInode bool) {
	e, shown := p.record, r.remains.files[p.ino]
	if !hadInode {
		p.inodeLen, p.isChanged = format.InodeSize(uint64(r.super.FmtVers)), true
		p.in.Mode, p.in.NextReaddirPos = kind|0o700, format.FirstReaddirPos
		p.in.Atime, p.in.Ctime, p.in.Mtime, p.in.Crtime = r.now, r.now, r.now, r.now
	}
	p.isCurrent = e != nil && p.metaSeq > 0 && p.metaSeq <= e.Seq && (!p.isStale || p.metaSeq > p.in.MetaSeq) &&
		!r.stale.meets(indexSpan(format.TypeMetaSeq, p.metaSeq))
	switch {
	case hadInode && !p.isStale:
		if r.mayBeOld(p) {
			p.note(Unsure, "changes of its attributes may be lost")
		}
	case p.isCurrent:
		p.takeAttributes()
		p.note(Restored, "its attributes are from "+p.source)
		r.dropStaleNames(p)
		if hadInode || r.stale.meets(typeSpan(p.ino, format.TypeXattr, format.TypeXattr)) {
			r.dropStaleXattrs(p)
		}
		if p.mayLackXattrs {
			p.note(Changed, "its xattrs may not be the last")
		}
	case kind == unix.S_IFDIR && shown != nil && shown.isDir() && p.isShownBy(shown):
		p.takeShown(shown)
		p.note(Changed, fmt.Sprintf("its owner %d:%d and mode %04o are from the damaged block: check them", p.in.UID,
			p.in.GID, p.in.Mode&^unix.S_IFMT))
	case e != nil && (!hadInode || e.Seq >= p.in.MetaSeq):
		p.takeAttributes()
		p.note(Changed, "its attributes are from "+p.source+", and may not be the last")
	case hadInode:
		p.isChanged = true
		p.note(Changed, "the last changes of its attributes are lost")
	default:
		if p.ino == format.RootIno || kind == unix.S_IFLNK {
			p.in.Mode |= 0o055
		}
		p.note(Changed, fmt.Sprintf("its attributes are lost, so root owns it with mode %04o", p.in.Mode&^unix.S_IFMT))
	}
}

// dropStaleNames removes the names of a file that its current record does not have, if a lost leaf
// may have deleted them.
func (r *rebuild) dropStaleNames(p *patient) {
	if p.source != fromArchive {
		return
	}
	p.links = slices.DeleteFunc(p.links, func(l link) bool {
		isRecorded := slices.ContainsFunc(p.record.Links, func(o container.Link) bool {
			return o.Dir == l.dir && linkOf(p, o).name == l.name
		})
		if !isRecorded && r.isOnlyInHoles(l) {
			p.formerly = append(p.formerly, l)
			return true
		}
		return false
	})
}

// dropStaleXattrs removes the xattrs of a stale file that have other values in its current record.
func (r *rebuild) dropStaleXattrs(p *patient) {
	if p.source != fromArchive {
		return
	}
	p.xattrs = slices.DeleteFunc(p.xattrs, func(x xattr) bool {
		i := slices.IndexFunc(p.record.Xattrs, func(o container.Xattr) bool { return string(o.Name) == x.name })
		return i >= 0 && !isMark(x.name) && !bytes.Equal(p.record.Xattrs[i].Value, x.value) &&
			r.stale.has(x.key(p.ino, 0))
	})
	for _, x := range p.xattrs {
		isRecorded := slices.ContainsFunc(p.record.Xattrs,
			func(o container.Xattr) bool { return string(o.Name) == x.name })
		if !isRecorded && !isMark(x.name) {
			p.note(Changed, "it may have xattrs that were removed")
			return
		}
	}
}

// isShownBy reports whether the inode item in a damaged leaf fits what else is known of the file.
func (p *patient) isShownBy(shown *file) bool {
	return shown.in.MetaSeq >= p.metaSeq && shown.in.MetaSeq <= shown.inodeSeq && shown.inodeSeq >= p.inodeSeq &&
		shown.in.Mode&^0o177777 == 0
}

// takeShown takes the attributes that a damaged leaf shows of a directory. The xattrs come with
// them, because the mode means something else without its ACL.
func (p *patient) takeShown(shown *file) {
	in := &shown.in
	p.in.Mode, p.in.UID, p.in.GID, p.isChanged = in.Mode, in.UID, in.GID, true
	for to, from := range map[*format.Timespec]format.Timespec{
		&p.in.Atime: in.Atime, &p.in.Mtime: in.Mtime, &p.in.Ctime: in.Ctime, &p.in.Crtime: in.Crtime,
	} {
		if from.Nsec < 1e9 {
			*to = format.Timespec{Sec: from.Sec, Nsec: from.Nsec}
		}
	}
	if p.inodeLen == format.InodeSizeV2 {
		p.in.Proj = in.Proj
	}
	for _, x := range shown.xattrs {
		if !x.isTorn() && !strings.HasPrefix(x.name, "scoutfs.") && p.xattr(x.name) == nil &&
			!p.deletedXattrs[x.key(p.ino, 0).Second] {
			p.addXattr(x.name, x.value)
		}
	}
}

// settleXattrs adds the xattrs of the archive's record that may have been in a hole.
func (r *rebuild) settleXattrs(p *patient, hadInode, hadTorn bool) {
	keys := typeSpan(p.ino, format.TypeXattr, format.TypeXattr)
	mayBeStale, _, _ := r.mayBeStale(p.ino, keys)
	mayLack := hadTorn || r.missing.meets(keys) && (!hadInode || p.oldXattrID > uint64(p.oldXattrs)) ||
		mayBeStale && (!hadInode || p.isStale || p.oldXattrID > 0)
	if !mayLack {
		return
	}
	if p.record == nil {
		if hadInode && !p.isStale {
			p.note(Unsure, "xattrs or ACLs may be lost")
		}
		return
	}
	has := make(map[string]bool)
	for _, x := range p.xattrs {
		has[x.name] = true
	}
	for _, x := range p.record.Xattrs {
		name := string(x.Name)
		hash := uint64(format.XattrNameHash(name))
		isLost := r.lost.meets(hashSpan(p.ino, format.TypeXattr, hash)) && !p.deletedXattrs[hash]
		fits := !isMark(name) || p.record.Version == p.in.DataVersion || p.in.OfflineBlocks > 0
		if !has[name] && isLost && fits && r.isValid(x) {
			p.addXattr(name, x.Value)
			has[name], p.isChanged = true, true
		}
	}
	switch {
	case !hadInode || p.isStale: // the attributes have a note
	case p.in.MetaSeq <= p.record.Seq && !mayBeStale && !p.mayLackXattrs:
		p.note(Restored, "its xattrs are from "+p.source)
	default:
		p.note(Unsure, "recent changes of its xattrs or ACLs may be lost")
	}
}
