// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/btree/view"
	"scoutfs/format"
)

// link is a directory entry, which is stored three times.
type link struct {
	dir, ino format.Ino
	pos      uint64 // 0 if it has none yet
	typ      uint8
	name     string
}

// keys returns the keys of the entry by name, by position, and of its backref.
func (l *link) keys() [3]format.Key {
	return [3]format.Key{
		format.KeyDirent(l.dir, format.NameHash(l.name), l.pos), format.KeyReaddir(l.dir, l.pos),
		format.KeyBackref(l.ino, l.dir, l.pos),
	}
}

func (l *link) value() []byte {
	h := format.DirentHdr{Ino: l.ino, Hash: format.NameHash(l.name), Pos: l.pos, Type: l.typ}
	return format.AppendDirent(nil, h, l.name)
}

func isName(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= format.MaxNameLen &&
		!strings.ContainsAny(name, "/\x00")
}

// parseLink decodes any of the three items of an entry.
func parseLink(it *view.Item) (l link, ok bool) {
	if t := it.Key.Type; it.Key.Zone != format.ZoneFS || t < format.TypeDirent || t > format.TypeBackref {
		return l, false
	}
	h, name, ok := format.ParseDirent(it.Value)
	l = link{dir: format.Ino(it.Key.First), ino: h.Ino, pos: h.Pos, typ: h.Type, name: string(name)}
	if it.Key.Type == format.TypeBackref {
		l.dir = format.Ino(it.Key.Second)
	}
	keys := l.keys()
	return l, ok && isName(l.name) && h.Hash == keys[0].Second && h.Type <= format.DirentSock &&
		h.Pos >= format.FirstReaddirPos && slices.Contains(keys[:], it.Key)
}

type xattr struct {
	name  string
	id    uint64
	value []byte
	size  int // the length that the value should have
	parts int // the number of parts that were read
}

func (x *xattr) key(ino format.Ino, part int) format.Key {
	return format.KeyXattr(ino, format.XattrNameHash(x.name), x.id, uint8(part))
}

func (x *xattr) isTorn() bool { return len(x.value) != x.size }

// total returns the total that the xattr adds to, and the amount.
func (x *xattr) total() (k format.Key, amount uint64, ok bool) {
	if tags, _ := format.ParseTags(x.name); tags&format.TagTotl == 0 {
		return k, 0, false
	}
	abc, isName := format.ParseTotlName(x.name)
	amount, ok = format.ParseNumber(x.value)
	return format.KeyTotl(abc[0], abc[1], abc[2]), amount, ok && isName
}

type extent struct {
	start, n uint64 // the range in the file, in blocks of 4 KiB
	format.Extent
	seq uint64 // the seq of the extent's item
}

func (e *extent) end() uint64                   { return e.start + e.n }
func (e *extent) key(ino format.Ino) format.Key { return format.KeyExtent(ino, e.end()-1, e.n) }
func (e *extent) isOnline() bool                { return e.Blkno != 0 && e.Flags&format.ExtentUnwritten == 0 }

// entrySums are what the entries of a directory add up to.
type entrySums struct {
	count, subdirs, nameBytes uint64
	nextPos                   uint64
}

// add counts an entry once if sign is 1, and takes it back if sign is -1.
func (s *entrySums) add(l *link, sign int) {
	s.count += uint64(sign)
	s.nameBytes += uint64(sign * len(l.name))
	if l.typ == format.DirentDir {
		s.subdirs += uint64(sign)
	}
	s.nextPos = max(s.nextPos, l.pos+1)
}

// file is an inode of any type with all that belongs to it. An entry belongs to the inode that it
// names, and a directory has only the sums of its entries.
type file struct {
	ino      format.Ino
	in       format.Inode
	inodeLen int    // the length of the inode item; 0 if there is none
	inodeSeq uint64 // the seq of the inode item
	xattrs   []xattr
	links    []link
	target   []byte // a symlink's target, with its NUL
	extents  []extent
	entries  entrySums
	isFaulty bool // it has an item that makes no sense
}

func (f *file) hasInode() bool { return f.inodeLen > 0 }
func (f *file) kind() uint32   { return f.in.Mode & unix.S_IFMT }
func (f *file) isDir() bool    { return f.hasInode() && f.kind() == unix.S_IFDIR }

// add takes an item of zone 16. Items must come in ascending order.
func (f *file) add(it *view.Item) {
	ok := false
	switch k := &it.Key; k.Type {
	case format.TypeInode:
		if f.in, ok = format.LoadInode(it.Value, format.MaxVersion); ok {
			f.inodeLen, f.inodeSeq = len(it.Value), it.Seq
		}
	case format.TypeXattr:
		ok = f.addXattrPart(it)
	case format.TypeDirent, format.TypeReaddir, format.TypeBackref:
		if l, isLink := parseLink(it); isLink && k.Type == format.TypeBackref {
			f.links, ok = append(f.links, l), true
		} else if isLink && k.Type == format.TypeDirent {
			f.entries.add(&l, 1)
		}
		ok = ok || k.Type != format.TypeBackref // directory entries belong to the files that they name
	case format.TypeSymlink:
		if ok = uint64(len(f.target)) == k.Second*format.MaxValue; ok {
			f.target = append(f.target, it.Value...)
		}
	case format.TypeExtent:
		e, isLoaded := format.Load[format.Extent](it.Value)
		if ok = isLoaded && k.Third > 0 && k.Third <= k.Second+1; ok {
			f.extents = append(f.extents, extent{k.Second + 1 - k.Third, k.Third, e, it.Seq})
		}
	}
	f.isFaulty = f.isFaulty || !ok
}

func (f *file) addXattrPart(it *view.Item) bool {
	if it.Key.Fourth == 0 {
		h, name, value, ok := format.ParseXattr(it.Value)
		x := xattr{name: string(name), id: it.Key.Third, value: slices.Clip(value), size: int(h.ValLen), parts: 1}
		if ok = ok && x.key(f.ino, 0) == it.Key; ok {
			f.xattrs = append(f.xattrs, x)
		}
		return ok
	}
	if len(f.xattrs) == 0 {
		return false
	}
	x := &f.xattrs[len(f.xattrs)-1]
	if x.key(f.ino, x.parts) != it.Key || len(it.Value) != min(x.size-len(x.value), format.MaxValue) {
		return false
	}
	x.value, x.parts = append(x.value, it.Value...), x.parts+1
	return true
}

func (f *file) xattr(name string) *xattr {
	if i := slices.IndexFunc(f.xattrs, func(x xattr) bool { return x.name == name }); i >= 0 {
		return &f.xattrs[i]
	}
	return nil
}

// addXattr adds an xattr that the file does not have.
func (f *file) addXattr(name string, value []byte) {
	f.xattrs = append(f.xattrs, xattr{name: name, id: f.in.NextXattrID, value: value, size: len(value)})
	f.in.NextXattrID++
}

func (f *file) hasTarget() bool {
	isSized := !f.hasInode() || f.in.Size == uint64(len(f.target))
	return isSized && len(f.target) > 1 && bytes.IndexByte(f.target, 0) == len(f.target)-1
}

// blocksOf counts the blocks of some extents as an inode does.
func blocksOf(extents []extent) (online, offline uint64) {
	for _, e := range extents {
		if e.isOnline() {
			online += e.n
		} else if e.Flags&format.ExtentOffline != 0 {
			offline += e.n
		}
	}
	return online, offline
}

func (f *file) hasAllExtents() bool {
	online, offline := blocksOf(f.extents)
	return online == f.in.OnlineBlocks && offline == f.in.OfflineBlocks
}

// wantedLinks returns the link count that the file should have.
func (f *file) wantedLinks() uint32 {
	if f.isDir() && (len(f.links) > 0 || f.ino == format.RootIno) {
		return uint32(2 + f.entries.subdirs)
	}
	return uint32(len(f.links))
}

// isConsistent reports whether the file's items of zone 16 fit together.
func (f *file) isConsistent() bool {
	for i, x := range f.xattrs {
		if x.isTorn() || x.id >= f.in.NextXattrID || i > 0 && f.xattrs[i-1].name == x.name {
			return false
		}
	}
	for i := 1; i < len(f.extents); i++ {
		if f.extents[i].start < f.extents[i-1].end() || f.extents[i-1].joins(&f.extents[i]) {
			return false
		}
	}
	switch {
	case f.isFaulty, !f.hasInode(), f.in.Nlink != f.wantedLinks(), !f.hasAllExtents():
		return false
	case f.isDir():
		return len(f.links) <= 1 && f.in.Size == f.entries.nameBytes && f.in.NextReaddirPos >= f.entries.nextPos &&
			(f.in.Nlink > 0 || f.entries.count == 0)
	}
	return f.entries.count == 0 && (f.kind() == unix.S_IFLNK) == f.hasTarget()
}

// joins reports whether the format demands one item for e and the extent after it.
func (e *extent) joins(next *extent) bool {
	isContiguous := e.Blkno == 0 && next.Blkno == 0 || e.Blkno != 0 && next.Blkno == e.Blkno+format.Blkno(e.n)
	return e.end() == next.start && e.Flags == next.Flags && isContiguous
}

// setExtents sorts and joins extents that do not overlap, and counts their blocks.
func (f *file) setExtents(list []extent) {
	slices.SortFunc(list, func(a, b extent) int { return cmp.Compare(a.start, b.start) })
	f.extents = nil
	for _, e := range list {
		if n := len(f.extents) - 1; n >= 0 && f.extents[n].joins(&e) {
			f.extents[n].n += e.n
		} else {
			f.extents = append(f.extents, e)
		}
	}
	f.in.OnlineBlocks, f.in.OfflineBlocks = blocksOf(f.extents)
}

// ownerOf returns the inode that an item belongs to although its key is not among that inode's, and
// false for other items. The inode is 0 for an entry that makes no sense.
func ownerOf(it *view.Item) (format.Ino, bool) {
	switch k := &it.Key; {
	case k.Zone == format.ZoneInodeIndex:
		return format.Ino(k.Third), true
	case k.Zone == format.ZoneOrphan:
		return format.Ino(k.Second), true
	case k.Zone == format.ZoneXattrIndex:
		_, _, ino, _ := k.XattrIndex()
		return ino, true
	case k.Zone == format.ZoneFS && (k.Type == format.TypeDirent || k.Type == format.TypeReaddir):
		if l, ok := parseLink(it); ok {
			return l.ino, true
		}
		return 0, true
	}
	return 0, false
}

// eachDistant calls fn for the items that the file should have outside of its own keys.
func (f *file) eachDistant(fn func(k format.Key, value []byte)) {
	if f.hasInode() {
		fn(format.KeyMetaSeq(f.in.MetaSeq, f.ino), nil)
		if f.kind() == unix.S_IFREG {
			fn(format.KeyDataSeq(f.in.DataSeq, f.ino), nil)
		}
		if f.in.Nlink == 0 {
			fn(format.KeyOrphan(f.ino), nil)
		}
	}
	for _, x := range f.xattrs {
		if tags, _ := format.ParseTags(x.name); tags&format.TagIndx != 0 {
			major, minor, _ := format.ParseIndxName(x.name)
			fn(format.KeyXattrIndex(major, minor, f.ino, x.id), nil)
		}
	}
	for _, l := range f.links {
		keys, value := l.keys(), l.value()
		fn(keys[0], value)
		fn(keys[1], value)
	}
}

// eachOwn calls fn for the other items that the file should have.
func (f *file) eachOwn(fn func(k format.Key, value []byte)) {
	if f.hasInode() {
		fn(format.KeyInode(f.ino), bytes.Clone(format.Bytes(&f.in)[:f.inodeLen]))
	}
	for _, x := range f.xattrs {
		h := format.XattrHdr{ValLen: uint16(len(x.value)), NameLen: uint8(len(x.name))}
		part := 0
		for value := range slices.Chunk(slices.Concat(format.Bytes(&h), []byte(x.name), x.value), format.MaxValue) {
			fn(x.key(f.ino, part), value)
			part++
		}
	}
	for _, l := range f.links {
		fn(l.keys()[2], l.value())
	}
	for off := 0; off < len(f.target); off += format.MaxValue {
		fn(format.KeySymlink(f.ino, uint64(off/format.MaxValue)), f.target[off:min(len(f.target), off+format.MaxValue)])
	}
	for _, e := range f.extents {
		fn(e.key(f.ino), format.Bytes(&format.Extent{Blkno: e.Blkno, Flags: e.Flags}))
	}
}
