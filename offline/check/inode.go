// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"scoutfs/format"
)

// inodeCheck is the state of checking one inode. Its items arrive in the order of their types:
// inode, xattrs, entries by name, entries by position, backrefs, symlink parts, extents.
type inodeCheck struct {
	any  bool
	have bool // it has an inode item
	lost bool // a finding has reported that it has no inode item
	more bool // it has items besides the inode item
	ino  format.Ino
	in   format.Inode
	at   place
	here place // the place for findings, with the key of the current item

	orphan   bool // it has an orphan item
	backrefs uint64
	parent   format.Ino // the directory of the first backref
	dir      dirCheck
	x        xattrCheck

	symNext  uint64 // the number of the next part of a symlink's target
	symBytes uint64
	symLast  int  // bytes of the last part
	symNUL   bool // a previous part ended in NUL
	symBad   bool

	extEnd          uint64 // first block after the last extent
	ext             format.Extent
	extLen          uint64
	online, offline uint64

	indexes []xattrIndex
	entries []format.SrchEntry
}

const (
	modeType    = 0o170000
	modeDir     = 0o040000
	modeReg     = 0o100000
	modeSymlink = 0o120000
)

func (n *inodeCheck) is(mode uint32) bool { return n.have && n.in.Mode&modeType == mode }

// beginInode takes the elements of an inode from the arrays.
func (f *fsCheck) beginInode(ino format.Ino) {
	n := &f.cur
	names, entries := n.x.names[:0], n.dir.entries[:0]
	*n = inodeCheck{}
	n.any, n.ino, n.at.ino, n.here.ino = true, ino, ino, ino
	n.x.names, n.dir.entries = names, entries
	n.indexes = f.indexes.upTo(ino, f.lostXattrIndex)
	n.entries = f.entries.upTo(ino, f.lostEntry)
}

// inodeItem processes an item of zone 16.
func (f *fsCheck) inodeItem(key *format.Key, val []byte) {
	n := &f.cur
	n.here.key = key
	if key.Type != format.TypeInode && !n.have && !n.lost {
		f.absent(Error, 27, n.here, "item of an inode that has no inode item")
		n.lost = true
	}
	n.more = n.more || key.Type != format.TypeInode
	switch key.Type {
	case format.TypeInode:
		in, ok := format.LoadInode(val, format.MaxVersion)
		if ok { // otherwise rule 13 reports the item
			n.have, n.in = true, in
			f.inode()
		}
	case format.TypeXattr:
		f.xattrPart(key, val)
	case format.TypeDirent:
		f.dirent(key, val)
	case format.TypeReaddir:
		f.readdir(key, val)
	case format.TypeBackref:
		f.backref(key, val)
	case format.TypeSymlink:
		f.symlinkPart(key, val)
	case format.TypeExtent:
		f.extent(key, val)
	}
}

// inode checks an inode item by itself. Rules 25, 31, 39.
func (f *fsCheck) inode() {
	n := &f.cur
	f.inodes++
	if n.ino >= f.c.super.NextIno {
		f.c.err(39, n.here, "the super's next_ino is %d", f.c.super.NextIno)
	}
	if f.c.super.FmtVers < 2 && (n.in.Flags&format.InodeRetention != 0 || n.in.Proj != 0) {
		f.c.err(39, n.here, "retention or a project in a volume of format version 1")
	}
	if n.ino == format.RootIno {
		f.root = true
		if !n.is(modeDir) {
			f.c.err(25, n.here, "the root has mode %o and is no directory", n.in.Mode)
		}
	}
	n.orphan = len(f.orphans.upTo(n.ino, f.lostOrphan)) > 0
	switch {
	case n.orphan && n.in.Nlink > 0:
		f.absent(Error, 31, n.here, "orphan item, but nlink is %d", n.in.Nlink)
	case !n.orphan && n.in.Nlink == 0:
		f.absent(Warning, 31, n.here, "nlink is 0, but there is no orphan item")
	}
}

// symlinkPart checks a part of a target. Rule 30.
func (f *fsCheck) symlinkPart(key *format.Key, val []byte) {
	n := &f.cur
	full := n.symNext == 0 || n.symLast == format.MaxValue
	if key.Second != n.symNext || !full || n.symNUL {
		n.symBad = true
	}
	for i, b := range val {
		if b == 0 && (i != len(val)-1 || n.symNUL) {
			n.symBad = true
		}
	}
	n.symNUL = len(val) > 0 && val[len(val)-1] == 0
	n.symNext, n.symLast = key.Second+1, len(val)
	n.symBytes += uint64(len(val))
	if n.have && !n.is(modeSymlink) && full && n.symBytes == uint64(len(val)) {
		f.c.err(30, n.here, "part of a symlink's target, but the mode is %o", n.in.Mode)
	}
}

// endInode runs the checks that need all items of an inode.
func (f *fsCheck) endInode() {
	n := &f.cur
	if !n.any {
		return
	}
	f.endXattr()
	f.endTags()
	f.endDir()
	if !n.have || f.leaked() {
		return
	}
	f.endLinks()
	if n.is(modeSymlink) && (n.symBad || !n.symNUL || n.symBytes != n.in.Size || n.in.Size > format.MaxSymlink) {
		f.absent(Error, 30, n.at, "the target's parts are not dense, not %d bytes, or do not end in the only NUL",
			n.in.Size)
	}
	if n.online != n.in.OnlineBlocks || n.offline != n.in.OfflineBlocks {
		f.absent(Error, 33, n.at, "%d online and %d offline blocks, the extents have %d and %d",
			n.in.OnlineBlocks, n.in.OfflineBlocks, n.online, n.offline)
	}
}

// extent checks a data extent. Rule 33.
func (f *fsCheck) extent(key *format.Key, val []byte) {
	n, c := &f.cur, f.c
	e, ok := format.Load[format.Extent](val)
	if !ok {
		return // rule 13 reports this
	}
	last, count := key.Second, key.Third
	if count == 0 || last > format.MaxIblock || count > last+1 {
		c.err(33, n.here, "%d blocks that end with block %d", count, last)
		return
	}
	start := last - count + 1
	if n.have && !n.is(modeReg) && n.extLen == 0 {
		c.err(33, n.here, "extent of an inode with mode %o", n.in.Mode)
	}
	if n.extLen > 0 && start < n.extEnd {
		c.err(33, n.here, "starts at block %d, but the extent before ends at %d", start, n.extEnd-1)
	}
	if n.extLen > 0 && start == n.extEnd && e.Flags == n.ext.Flags && f.contiguous(&e) {
		c.warn(33, n.here, "could be merged with the extent before")
	}
	n.extEnd, n.ext, n.extLen = last+1, e, count
	f.extentBlocks(&e, count)
}

// contiguous reports whether an extent's blocks follow those of the one before.
func (f *fsCheck) contiguous(e *format.Extent) bool {
	prev := &f.cur.ext
	if e.Blkno == 0 || prev.Blkno == 0 {
		return e.Blkno == prev.Blkno
	}
	return uint64(e.Blkno) == uint64(prev.Blkno)+f.cur.extLen
}

// extentBlocks checks the value of an extent and counts its blocks.
func (f *fsCheck) extentBlocks(e *format.Extent, count uint64) {
	n, c := &f.cur, f.c
	total := c.super.TotalDataBlocks
	switch {
	case e.Flags&^(format.ExtentOffline|format.ExtentUnwritten) != 0, e.Blkno == 0 && e.Flags != format.ExtentOffline:
		c.err(33, n.here, "block %d with flags %#x", e.Blkno, e.Flags)
	case e.Blkno != 0 && e.Flags == format.ExtentOffline:
		c.odd(33, n.here, "mapped, offline and not unwritten, as direct writes of the original leave it")
	}
	switch {
	case e.Blkno != 0 && e.Flags&format.ExtentUnwritten == 0:
		n.online += count
	case e.Flags&format.ExtentOffline != 0:
		n.offline += count
	}
	if e.Blkno == 0 {
		return
	}
	if e.Blkno < format.FirstDataBlkno || uint64(e.Blkno) >= total || count > total-uint64(e.Blkno) {
		c.err(33, n.here, "%d data blocks from %d on are outside of blocks %d to %d", count, e.Blkno,
			format.FirstDataBlkno, total-1)
		return
	}
	c.addData(uint64(e.Blkno), count, 0, n.ino)
}
