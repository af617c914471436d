// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"encoding/binary"
	"slices"
	"syscall"

	"scoutfs/alloc"
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// Statfs returns space and inode counts as last committed by all mounts. Free space
// counts both devices; available is only what files can take. It
// waits for a server. See doc/reference/semantics.md#statfs.
func (v *Volume) Statfs(c *Caller) (Statfs, error) {
	v.m.Statfs.Add(1)
	o := v.start(c)
	defer o.end()
	n, err := v.service.Statfs(&o.wait)
	if err != nil {
		return Statfs{}, err
	}
	s := Statfs{
		Type: format.StatfsMagic, Bsize: format.SmallSize, Frsize: format.SmallSize, Namelen: format.MaxNameLen,
		Blocks: n.TotalMeta*format.SmallPerLarge + n.TotalData,
		Bfree:  n.FreeMeta*format.SmallPerLarge + n.FreeData,
		Inodes: n.InodeCount,
	}
	if !v.engine.MetadataLow() { // else nothing can be written
		s.Bavail = n.FreeData
		spare := n.FreeMeta - min(n.FreeMeta, v.engine.MetadataReserve())
		s.Ffree = max(1, spare) * inodesPerBlock
	}
	s.Files = s.Inodes + s.Ffree
	var w [4]uint32
	for i := range w {
		w[i] = binary.LittleEndian.Uint32(n.UUID[4*i:])
	}
	s.Fsid = [2]uint32{w[0] ^ w[1], w[2] ^ w[3]}
	return s, nil
}

// inodesPerBlock is how many files statfs expects to fit into a metadata block.
const inodesPerBlock = format.LargeSize / 2048

// ReservedMetaBlocks is how many free metadata blocks a volume with some mounts cannot use for
// files.
func ReservedMetaBlocks(mounts int) uint64 { return alloc.MetaReserve(mounts) }

// StatfsMore returns what statfs has no room for. It waits for a server.
func (v *Volume) StatfsMore(c *Caller) (StatfsMore, error) {
	super, err := v.cache.ReadSuper()
	if err != nil {
		return StatfsMore{}, err
	}
	o := v.start(c)
	defer o.end()
	seq, err := o.stableSeq()
	if err != nil {
		return StatfsMore{}, err
	}
	s := StatfsMore{
		Fsid: super.Hdr.Fsid, Rid: v.rid, CommittedSeq: seq,
		TotalMetaBlocks: super.TotalMetaBlocks, TotalDataBlocks: super.TotalDataBlocks,
	}
	if v.clients != nil {
		if n, serving := v.clients(); serving {
			s.ReservedMetaBlocks = ReservedMetaBlocks(n)
		}
	}
	return s, nil
}

// stableSeq returns the stable sequence number, which no intent record holds back.
func (o *op) stableSeq() (uint64, error) {
	if err := o.v.awaitCommits(&o.wait, false); err != nil {
		return 0, err
	}
	return o.v.service.GetLastSeq(&o.wait)
}

// WalkInodes returns up to limit items of an index, IndexMetaSeq or
// IndexDataSeq, from first to last in order of sequence number and inode. It
// stops at the last sequence number that is stable in the whole cluster.
// After at least one item an error is not reported. EINVAL for other indexes.
// See doc/reference/semantics.md#walk-inodes and doc/reference/ioctls.md#walk_inodes.
func (v *Volume) WalkInodes(c *Caller, index int, first, last WalkEntry, limit int) ([]WalkEntry, error) {
	var typ uint8
	switch index {
	case IndexMetaSeq:
		typ = format.TypeMetaSeq
	case IndexDataSeq:
		typ = format.TypeDataSeq
	default:
		return nil, syscall.EINVAL
	}
	return swallow(v.walkIndex(c, typ, first, &last, limit))
}

// WalkUnstable is [Volume.WalkInodes] of IndexMetaSeq up to its end. It so finds the inodes that
// change all the time, which are never at a stable sequence number. An inode that two mounts change
// during the walk may move to a place that the walk has passed.
func (v *Volume) WalkUnstable(c *Caller, first WalkEntry, limit int) ([]WalkEntry, error) {
	return v.walkIndex(c, format.TypeMetaSeq, first, nil, limit)
}

// walkIndex stops at the stable sequence number, unless until is nil.
func (v *Volume) walkIndex(c *Caller, typ uint8, first WalkEntry, until *WalkEntry, limit int) ([]WalkEntry, error) {
	o := v.start(c)
	defer o.end()
	o.wait.scan = true
	stable, err := o.stableSeq()
	if err != nil {
		return nil, err
	}
	last := WalkEntry{format.MaxKeyU64, format.Ino(format.MaxKeyU64)}
	if until != nil && until.Major > stable {
		last.Major = stable
	} else if until != nil {
		last = *until
	}
	key, end := indexKey(typ, first.Major, first.Ino), indexKey(typ, last.Major, last.Ino)
	var out []WalkEntry
	for limit > 0 && !end.Less(&key) {
		next, err := o.walkGroup(&out, typ, key, end, limit)
		if err != nil || len(out) >= limit {
			return out, err
		}
		if until == nil && key.Second <= stable+1 { // no hint knows the items of open transactions
			key = indexKey(typ, (key.Second/format.LockGroup+1)*format.LockGroup, 0)
			continue
		}
		if next, err = v.engine.NextHint(&o.wait, &next); err != nil {
			if notFound(err) {
				err = nil
			}
			return out, err
		}
		if next.Zone != format.ZoneInodeIndex || next.Type != typ {
			break
		}
		key = next
	}
	return out, nil
}

// swallow drops an error if there are results.
func swallow(out []WalkEntry, err error) ([]WalkEntry, error) {
	if len(out) > 0 {
		err = nil
	}
	return out, err
}

// walkGroup appends the items from key to end that the lock of key covers.
// It returns the key after them.
func (o *op) walkGroup(out *[]WalkEntry, typ uint8, key, end format.Key, limit int) (format.Key, error) {
	lk, err := o.acquire(lock.Index(typ, key.Second), format.LockRead)
	if err != nil {
		return key, err
	}
	defer o.releaseFrom(o.nlocks - 1)
	keys := make([]format.Key, min(limit-len(*out), 256))
	for len(*out) < limit && lk.Covers(&key) {
		keys = keys[:min(limit-len(*out), len(keys))]
		n, err := o.v.engine.NextKeys(&o.wait, lk, &key, &end, keys)
		// more will follow; a slice that grows in steps makes the collector a third of a walk
		if n == len(keys) && cap(*out)-len(*out) < n {
			*out = slices.Grow(*out, min(limit-len(*out), 4096))
		}
		for i := range keys[:n] {
			*out = append(*out, WalkEntry{keys[i].Second, format.Ino(keys[i].Third)})
		}
		if err != nil {
			return key, err
		}
		if n < len(keys) {
			break
		}
		key = keys[n-1].Inc()
	}
	return lk.End.Inc(), nil
}

// InoPath returns the path of ino by its first entry at or after (dir, pos).
// EPERM without CAP_DAC_READ_SEARCH, ENOENT if there is no such entry,
// ENAMETOOLONG if the path with a NUL has more than limit bytes, ELOOP if
// directories above are being removed. See doc/reference/semantics.md#inode-paths.
func (v *Volume) InoPath(c *Caller, ino, dir format.Ino, pos uint64, limit int) (Path, error) {
	if !c.Has(CapDacReadSearch) {
		return Path{}, syscall.EPERM
	}
	o := v.start(c)
	defer o.end()
	for range maxRestarts {
		p, err := o.inoPath(ino, dir, pos, limit)
		if err != errAgain {
			return p, err
		}
	}
	v.m.DirBackrefExcessiveRetries.Add(1)
	return Path{}, syscall.ELOOP
}

// inoPath is one walk to the root. errAgain if a parent has no entry.
func (o *op) inoPath(ino, dir format.Ino, pos uint64, limit int) (p Path, err error) {
	var names []string
	total := 1
	for at := ino; at == ino || at != format.RootIno; {
		d, parent, name, err := o.lockedBackref(at, dir, pos)
		switch {
		case notFound(err) && len(names) == 0:
			return p, syscall.ENOENT
		case notFound(err):
			return p, errAgain
		case err != nil:
			return p, err
		}
		if len(names) == 0 {
			p.DirIno, p.DirPos = parent, d.Pos
		} else {
			total++
		}
		if total += len(name); total > limit {
			return p, syscall.ENAMETOOLONG
		}
		names = append(names, string(name))
		if parent == ino && at != ino {
			return p, errAgain // it was moved while we walked
		}
		at, dir, pos = parent, 0, 0
	}
	p.Path = make([]byte, 0, total)
	for i, name := range slices.Backward(names) {
		p.Path = append(p.Path, name...)
		if i > 0 {
			p.Path = append(p.Path, '/')
		}
	}
	return p, nil
}

// lockedBackref is firstBackref under a lock of its own.
func (o *op) lockedBackref(ino, dir format.Ino, pos uint64) (format.DirentHdr, format.Ino, []byte, error) {
	n := o.nlocks
	lk, err := o.lockRead(ino)
	if err != nil {
		return format.DirentHdr{}, 0, nil, err
	}
	defer o.releaseFrom(n)
	return o.firstBackref(lk, ino, dir, pos)
}

// ReferringEntries returns up to limit entries that lead to ino, from (dir,
// pos) on, in order. EPERM without CAP_DAC_READ_SEARCH.
func (v *Volume) ReferringEntries(c *Caller, ino, dir format.Ino, pos uint64, limit int) ([]Referring, error) {
	if !c.Has(CapDacReadSearch) {
		return nil, syscall.EPERM
	}
	o := v.start(c)
	defer o.end()
	lk, err := o.lockRead(ino)
	if err != nil {
		return nil, err
	}
	return o.referring(lk, ino, dir, pos, limit)
}

func (o *op) referring(lk *lock.Lock, ino, dir format.Ino, pos uint64, limit int) ([]Referring, error) {
	var out []Referring
	for {
		d, parent, name, err := o.firstBackref(lk, ino, dir, pos)
		if notFound(err) {
			if len(out) > 0 {
				out[len(out)-1].Last = true
			}
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		if len(out) >= limit {
			return out, nil
		}
		out = append(out, Referring{
			DirIno: parent, DirPos: d.Pos, Ino: ino, Type: format.DirentDT(d.Type), Name: string(name),
		})
		dir, pos = parent, d.Pos+1
		if pos == 0 {
			dir++
		}
	}
}

// AllocatedInos returns the numbers of inodes that have items of any kind, from ino on
// in its lock group, in ascending order, at most limit. See
// doc/reference/ioctls.md#get_allocated_inos.
func (v *Volume) AllocatedInos(c *Caller, ino format.Ino, limit int) (inos []format.Ino, err error) {
	o := v.start(c)
	defer o.end()
	lk, err := o.lockRead(ino)
	if err != nil {
		return nil, err
	}
	key := format.Key{Zone: format.ZoneFS, First: uint64(ino)}
	for len(inos) < limit && lk.Covers(&key) {
		_, err := v.engine.Next(&o.wait, lk, &key, nil, o.buf[:0])
		if notFound(err) {
			break
		}
		if err != nil {
			return nil, err
		}
		inos = append(inos, format.Ino(key.First))
		key = format.Key{Zone: format.ZoneFS, First: key.First + 1}
	}
	return inos, nil
}

// Extents returns up to limit extents of a file that end after block iblock,
// as they are stored, also behind the end of the file.
func (v *Volume) Extents(c *Caller, ino format.Ino, iblock uint64, limit int) ([]Extent, error) {
	v.ReturnBlocks(ino) // what a mapping has stored to a hole is data
	o := v.start(c)
	defer o.end()
	lk, err := o.lockRead(ino)
	if err != nil {
		return nil, err
	}
	st := &v.stripes[stripeOf(ino)]
	st.RLock()
	defer st.RUnlock()
	var in format.Inode
	if err := o.readInode(lk, ino, &in); err != nil {
		return nil, err
	}
	var out []Extent
	for len(out) < limit {
		e, err := o.nextExtent(v.engine, lk, ino, iblock)
		if notFound(err) {
			break
		}
		if err != nil {
			return nil, err
		}
		out = append(out, e)
		iblock = e.end()
	}
	return out, nil
}
