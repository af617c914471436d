// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"errors"
	"fmt"

	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/salvage/blockset"
)

// The records of free space, the search files and the bloom blocks can be derived from the items.
// The survey reads them only to know which blocks they own.

// What a salvage does about a damaged block.
const (
	notNeeded    = "drop it, because the volume does not need its contents"
	rebuildSpace = "rebuild the records of free space from the blocks that nothing uses"
	rebuildSrch  = "rebuild the search files from the xattrs"
)

func (s *survey) walkRecords() error {
	sup := s.super
	for i := range sup.MetaAlloc {
		if err := s.walkExtents(fmt.Sprintf("meta_alloc[%d]", i), sup.MetaAlloc[i], s.free); err != nil {
			return err
		}
		if err := s.walkList(fmt.Sprintf("server_meta_avail[%d]", i), sup.ServerMetaAvail[i]); err != nil {
			return err
		}
		if err := s.walkList(fmt.Sprintf("server_meta_freed[%d]", i), sup.ServerMetaFreed[i]); err != nil {
			return err
		}
	}
	if err := s.walkExtents("data_alloc", sup.DataAlloc, s.freeData); err != nil {
		return err
	}
	if _, err := s.protect("mounted_clients", rootOf(sup.MountedClients), format.Key{}); err != nil {
		return err
	}
	hides, err := s.walkDerived("srch_root", sup.SrchRoot, rebuildSrch, s.addSrchItem)
	s.hidesBlocks = s.hidesBlocks || hides // compactions have lists
	return err
}

func (s *survey) walkLogRecords(name string, lt *format.LogTrees) error {
	if err := s.walkLists(name, lt.MetaAvail, lt.MetaFreed); err != nil {
		return err
	}
	if err := s.walkExtents(name+" data_avail", lt.DataAvail, s.freeData); err != nil {
		return err
	}
	if err := s.walkExtents(name+" data_freed", lt.DataFreed, s.freeData); err != nil {
		return err
	}
	if _, err := s.readPart(name+" bloom", lt.BloomRef, format.MagicBloom, notNeeded); err != nil {
		return err
	}
	return s.walkSrchFile(name+" srch_file", lt.SrchFile.Ref, lt.SrchFile.Height)
}

// readPart reads a block that is not of a btree. It returns nil if there is none, or if it is
// damaged. A block of a structure without a name may have been freed.
func (s *survey) readPart(name string, ref format.BlockRef, magic format.Magic, action string) ([]byte, error) {
	if ref.IsNull() {
		return nil, nil
	}
	b, err := s.block(ref, magic)
	switch {
	case err == nil:
		s.use(ref.Blkno)
		return b, nil
	case name == "" && asDamage(err) != nil:
		return nil, nil
	}
	return nil, s.noteDamage(err, &damage{structure: name, ref: ref, magic: magic, action: action})
}

// walkDerived walks a tree that the salvage makes anew, and reports whether it is damaged.
func (s *survey) walkDerived(
	name string, root format.BtreeRoot, action string, fn func(*view.Item) error,
) (isDamaged bool, _ error) {
	t, before := &tree{name: name, roots: rootOf(root)}, len(s.damages)
	err := s.walk(t, t.roots, fn)
	for _, d := range s.damages[before:] {
		if d.tree == t {
			d.action, isDamaged = action, true
		}
	}
	return isDamaged, err
}

func (s *survey) walkExtents(name string, root format.AllocRoot, free *blockset.Set) error {
	isDamaged, err := s.walkDerived(name, root.Root, rebuildSpace, func(it *view.Item) error {
		start, n := it.Key.FreeExtent()
		free.Add(uint64(start), n)
		return nil
	})
	if free == s.free {
		s.hidesBlocks = s.hidesBlocks || isDamaged
	} else {
		s.hidesData = s.hidesData || isDamaged
	}
	return err
}

func (s *survey) walkLists(name string, avail, freed format.AllocList) error {
	if err := s.walkList(name+" meta_avail", avail); err != nil {
		return err
	}
	return s.walkList(name+" meta_freed", freed)
}

func (s *survey) walkList(name string, l format.AllocList) error {
	for ref, seen := l.Ref, map[format.BlockRef]bool{}; !ref.IsNull() && !seen[ref]; {
		seen[ref] = true
		b, err := s.readPart(name, ref, format.MagicAllocList, rebuildSpace)
		if b == nil {
			s.hidesBlocks = true
			return err
		}
		if !addEntries(s.free, b) {
			s.hidesBlocks = true
			return s.noteDamage(damaged(ref.Blkno, errors.New("its entries do not fit into it")),
				&damage{structure: name, ref: ref, action: rebuildSpace})
		}
		ref, _ = format.Load[format.BlockRef](b[format.Size[format.BlockHeader]():]) // the next block
	}
	return nil
}

// addEntries adds the entries of a list block to a set.
func addEntries(set *blockset.Set, b []byte) (ok bool) {
	l, _ := format.Load[format.AllocListBlock](b)
	if uint64(l.Start)+uint64(l.Nr) > format.AllocListNr {
		return false
	}
	for _, blkno := range l.Blknos[l.Start:][:l.Nr] {
		set.Add(blkno, 1)
	}
	return true
}

func (s *survey) addSrchItem(it *view.Item) error {
	if it.Key.Type == format.TypeSrchLog || it.Key.Type == format.TypeSrchFile {
		f, _ := format.Load[format.SrchFile](it.Value)
		return s.walkSrchFile(fmt.Sprint("srch file ", it.Key), f.Ref, f.Height)
	}
	c, _ := format.Load[format.SrchCompact](it.Value)
	name := fmt.Sprint("srch compaction ", it.Key)
	if err := s.walkLists(name, c.MetaAvail, c.MetaFreed); err != nil {
		return err
	}
	if c.Flags&format.SrchCompactDelete == 0 {
		return s.walkSrchFile(name+" out", c.Out.Ref, c.Out.Height)
	}
	for i, in := range c.In[:min(int(c.Nr), len(c.In))] {
		of := ""
		if in.Blk == 0 && in.Pos <= 1 { // nothing is freed yet
			of = fmt.Sprintf("%s input %d", name, i)
		}
		if err := s.walkSrchFile(of, in.File.Ref, in.File.Height); err != nil {
			return err
		}
	}
	return nil
}

func (s *survey) walkSrchFile(name string, ref format.BlockRef, height uint8) error {
	if height <= 1 {
		_, err := s.readPart(name, ref, format.MagicSrchBlock, rebuildSrch)
		return err
	}
	b, err := s.readPart(name, ref, format.MagicSrchParent, rebuildSrch)
	if b == nil {
		return err
	}
	parent, _ := format.Load[format.SrchParent](b)
	for _, below := range &parent.Refs {
		if err := s.walkSrchFile(name, below, height-1); err != nil {
			return err
		}
	}
	return nil
}
