// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/btree/view"
	"scoutfs/format"
)

// Where the record of a file is from.
const (
	fromArchive = "the archive"
	fromFreed   = "a freed block"
)

// oldItems has the newest version that the freed leaves have of some items.
type oldItems map[format.Key]view.Item

// fileOf returns what the items make of an inode.
func (m oldItems) fileOf(ino format.Ino) *patient {
	p := &patient{ino: ino}
	for _, k := range slices.SortedFunc(maps.Keys(m), func(a, b format.Key) int { return a.Compare(&b) }) {
		if it := m[k]; it.Value != nil {
			p.add(&it)
		}
	}
	p.dropBadXattrs()
	return p
}

// eachFreed reads the leaves that the volume does not use. Such a leaf is an older version of a
// leaf, or belonged to a log tree. into returns the place for an item of zone 16, or nil.
func (r *rebuild) eachFreed(into func(*view.Item) oldItems) (failure error) {
	if r.o.noFreed {
		return nil
	}
	err := r.eachHeader(r.used.Runs(uint64(format.FirstMetaBlkno), r.total, false),
		func(b format.Blkno, h format.BtreeBlock) {
			ref := format.BlockRef{Blkno: b, Seq: h.Hdr.Seq}
			isLeaf := h.Hdr.Magic == format.MagicBtree && h.Hdr.Fsid == r.fsid && h.Level == 0
			if !isLeaf || isDraft(r.super, ref.Seq) || failure != nil {
				return
			}
			if n, err := r.node([]branch{{ref, 0, allKeys}}); err == nil {
				r.collect(n, into)
			} else if asDamage(err) == nil {
				failure = err
			}
		})
	if err != nil {
		return err
	}
	return failure
}

func (r *rebuild) collect(n *node, into func(*view.Item) oldItems) {
	for _, it := range n.items {
		if it.Key.Zone != format.ZoneFS {
			continue
		}
		items := into(&it)
		if old, ok := items[it.Key]; items != nil && (!ok || old.Seq < it.Seq) {
			it.Value = bytes.Clone(it.Value)
			items[it.Key] = it
			r.evidence.Add(uint64(n.ref.Blkno), 1)
		}
	}
}

// freedPolicies returns the policies that the freed leaves have, from the newest on.
func (r *rebuild) freedPolicies() (texts [][]byte, _ error) {
	hash, byIno := uint64(format.XattrNameHash(policyNote)), make(map[format.Ino]oldItems)
	err := r.eachFreed(func(it *view.Item) oldItems {
		ino := format.Ino(it.Key.First)
		if it.Key.Type != format.TypeXattr || it.Key.Second != hash || !r.lost.has(it.Key) {
			return nil
		}
		if byIno[ino] == nil {
			byIno[ino] = make(oldItems)
		}
		return byIno[ino]
	})
	for _, ino := range slices.Backward(slices.Sorted(maps.Keys(byIno))) {
		if x := byIno[ino].fileOf(ino).xattr(policyNote); x != nil { // only root can set it
			texts = append(texts, x.value)
		}
	}
	return texts, err
}

// searchFreed makes records from the freed leaves, for the files that lack their inode, their
// target or all names and that the archive does not have. It never takes extents: their data blocks
// may have had other owners since.
//
// If the index of inodes has a hole too, the freed leaves may be all that names a file.
func (r *rebuild) searchFreed() error {
	wanted := make(map[format.Ino]oldItems)
	for _, p := range r.files {
		isWhole := p.hasInode() && (len(p.links) > 0 || p.ino == format.RootIno) &&
			(p.kind() != unix.S_IFLNK || p.hasTarget())
		if !isWhole && p.record == nil && r.lost.meets(inodeSpan(p.ino)) && r.exists(p) {
			wanted[p.ino] = make(oldItems)
		}
	}
	others, seeksOthers := make(map[format.Ino]oldItems), r.mayHideFiles()
	if len(wanted) == 0 && !seeksOthers {
		return nil
	}
	err := r.eachFreed(func(it *view.Item) oldItems {
		ino, typ := format.Ino(it.Key.First), it.Key.Type
		if items := wanted[ino]; items != nil {
			// An inode item that is newer than the index is of a transaction that was not
			// committed.
			in, _ := format.LoadInode(it.Value, format.MaxVersion)
			seq := r.files[ino].metaSeq
			if typ == format.TypeInode && it.Value != nil && (seq == 0 || in.MetaSeq <= seq) ||
				typ == format.TypeXattr || typ == format.TypeBackref || typ == format.TypeSymlink {
				return items
			}
			return nil
		}
		if !seeksOthers || typ != format.TypeInode && typ != format.TypeBackref || !r.lost.has(format.KeyInode(ino)) {
			return nil
		}
		if others[ino] == nil && r.files[ino] == nil && len(others) < maxUnsure {
			others[ino] = make(oldItems)
		}
		return others[ino]
	})
	if err != nil {
		return err
	}
	for ino, items := range wanted {
		r.files[ino].takeFreed(items)
	}
	return r.nameUnseen(others)
}

// nameUnseen reports the files as lost that only freed leaves show. They stay lost, because their
// deletions may have been overwritten.
func (r *rebuild) nameUnseen(others map[format.Ino]oldItems) error {
	for _, ino := range slices.Sorted(maps.Keys(others)) {
		isKnown := false
		err := r.versions(keySpan(format.KeyInode(ino)), func(*view.Item) error {
			isKnown = true
			return nil
		})
		if err != nil {
			return err
		}
		old := others[ino].fileOf(ino)
		if isKnown || !slices.ContainsFunc(old.links, r.mayBeLost) {
			continue
		}
		p, err := r.load(ino)
		if err != nil {
			return err
		}
		if !r.exists(p) {
			p.formerly = old.links
			p.note(Lost, "only a freed block shows it, so it may have been deleted before the damage")
		}
	}
	return nil
}

// takeFreed makes the file's record from some old items, if they have an inode. The paths of the
// record are only names.
func (p *patient) takeFreed(items oldItems) {
	old := items.fileOf(p.ino)
	if !old.hasInode() {
		return
	}
	in := &old.in
	timeOf := func(t format.Timespec) container.Time { return container.Time{int64(t.Sec), int64(t.Nsec)} }
	e := &container.Entry{
		Ino: p.ino, Seq: in.MetaSeq, Mode: in.Mode, UID: in.UID, GID: in.GID,
		Rdev: unix.Mkdev(in.Rdev>>20, in.Rdev&0xfffff), Atime: timeOf(in.Atime), Mtime: timeOf(in.Mtime),
		Crtime: timeOf(in.Crtime), Project: in.Proj, Retention: in.Flags&format.InodeRetention != 0,
	}
	if old.kind() == unix.S_IFREG {
		e.Size, e.Version = int64(in.Size), in.DataVersion
	}
	if old.hasTarget() {
		e.Target = container.Name(old.target[:len(old.target)-1])
	}
	if old.hasCopyMark() {
		e.Copies = []container.Copy{{Version: in.DataVersion}}
	}
	for _, x := range old.xattrs {
		e.Xattrs = append(e.Xattrs, container.Xattr{Name: container.Name(x.name), Value: x.value})
	}
	slices.SortFunc(old.links, func(a, b link) int {
		return cmp.Compare(items[b.keys()[2]].Seq, items[a.keys()[2]].Seq)
	})
	for _, l := range old.links[:min(len(old.links), int(in.Nlink))] {
		e.Links = append(e.Links, container.Link{Dir: l.dir, Path: container.Name(l.name)})
	}
	p.record, p.source, p.mayLackXattrs = e, fromFreed, in.NextXattrID > 0
}
