// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"
	"syscall"

	"scoutfs/base/invariants"
	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/volume/coherence"
)

// File types of an inode's mode.
const (
	modeType = 0o170000
	modeFifo = 0o010000
	modeChr  = 0o020000
	modeDir  = 0o040000
	modeBlk  = 0o060000
	modeReg  = 0o100000
	modeLnk  = 0o120000
	modeSock = 0o140000
	modePerm = 0o7777
	modeSUID = 0o4000
	modeSGID = 0o2000
)

func isDir(in *format.Inode) bool { return in.Mode&modeType == modeDir }
func isReg(in *format.Inode) bool { return in.Mode&modeType == modeReg }

// notFound reports whether err says that an item does not exist.
func notFound(err error) bool {
	return err == syscall.ENOENT || (err != nil && errors.Is(err, syscall.ENOENT))
}

// readInode reads the item of ino into in. ESTALE if there is none: numbers
// are not reused, so the inode was deleted.
func (o *op) readInode(lk *lock.Lock, ino format.Ino, in *format.Inode) error {
	key := format.KeyInode(ino)
	val := format.Bytes(in)
	n, err := o.v.engine.Lookup(&o.wait, lk, &key, val)
	if err != nil {
		if notFound(err) {
			return syscall.ESTALE
		}
		return err
	}
	if n != format.InodeSizeV1 && (n != format.InodeSizeV2 || o.v.vers < 2) {
		return corrupt("inode %d item of %d bytes in version %d", ino, n, o.v.vers)
	}
	clear(val[n:])
	return nil
}

// writeInode stores s.in as the inode of the open transaction, with its index
// items. It sets meta_seq, and data_seq if s.data. See doc/reference/semantics.md#inode-fields.
func (o *op) writeInode(s *inodeEdit) error {
	if !s.fresh && isReg(&s.in) {
		o.call.Resizing(s.ino, s.old.Size, s.in.Size)
	}
	seq := o.tx.Seq()
	s.in.MetaSeq = seq
	if s.data {
		s.in.DataSeq = seq
	}
	if !s.fresh {
		s.in.Atime = o.v.atimes.get(s.ino, s.in.Atime)
	}
	if s.in.NextXattrID >= markedIDs {
		if err := o.marks.update(s); err != nil {
			return err
		}
	}
	key := format.KeyInode(s.ino)
	val := format.Bytes(&s.in)[:format.InodeSize(o.v.vers)]
	var err error
	if s.fresh {
		err = o.tx.Create(s.lk, &key, val)
	} else {
		err = o.tx.Update(s.lk, &key, val)
	}
	if err != nil {
		return err
	}
	if err := o.moveIndex(s, format.TypeMetaSeq, s.old.MetaSeq, seq); err != nil {
		return err
	}
	if isReg(&s.in) && (s.data || s.fresh) {
		return o.moveIndex(s, format.TypeDataSeq, s.old.DataSeq, s.in.DataSeq)
	}
	return nil
}

// indexKey is the key of an inode's item in an index.
func indexKey(typ uint8, seq uint64, ino format.Ino) format.Key {
	if typ == format.TypeMetaSeq {
		return format.KeyMetaSeq(seq, ino)
	}
	return format.KeyDataSeq(seq, ino)
}

// moveIndex replaces the index item of s at old by one at seq.
func (o *op) moveIndex(s *inodeEdit, typ uint8, old, seq uint64) error {
	if !s.fresh && old == seq {
		return nil
	}
	key := indexKey(typ, seq, s.ino)
	if err := o.tx.CreateForce(o.indexed(&key), &key, nil, s.lk); err != nil {
		return err
	}
	if s.fresh {
		return nil
	}
	key = indexKey(typ, old, s.ino)
	return o.tx.DeleteForce(o.indexed(&key), &key, s.lk)
}

// indexed is the index lock for key, which must have been predicted.
func (o *op) indexed(key *format.Key) *lock.Lock {
	lk := o.indexLock(key)
	invariants.Check(lk != nil, "no index lock for %v", *key)
	return lk
}

// addBlocks adds to the block counts of s, and to the usage of its project, what w changes.
// A count below zero is corrupt: it is reported and becomes zero.
func (o *op) addBlocks(s *inodeEdit, w *window) error {
	in := &s.in
	online, offline := w.counts()
	on, off := in.OnlineBlocks+online, in.OfflineBlocks+offline
	if int64(on) < 0 || int64(off) < 0 {
		o.v.m.CorruptInodeBlockCounts.Add(1)
		o.v.log.Error("volume: SC_INODE_BLOCK_COUNTS: block counts below zero: "+
			"unmount everywhere and run scoutfs check", "ino", s.ino,
			"online", in.OnlineBlocks, "online_delta", int64(online), "offline", in.OfflineBlocks,
			"offline_delta", int64(offline))
		on, off = uint64(max(0, int64(on))), uint64(max(0, int64(off)))
	}
	in.OnlineBlocks, in.OfflineBlocks = on, off
	return o.projects.chargeBlocks(s, w)
}

// attr is what s became.
func (s *inodeEdit) attr() Attr { return Attr{Ino: s.ino, Inode: s.in} }

// Getattr returns the attributes of ino, as they are in the whole cluster.
// ESTALE if there is no such inode.
func (v *Volume) Getattr(c *Caller, ino format.Ino) (a Attr, err error) {
	o := v.start(c)
	defer o.end()
	for done := false; !done; {
		o.releaseFrom(0)
		if done, err = o.tryGetattr(ino, &a); err != nil {
			return a, err
		}
	}
	a.Atime = v.atimes.get(ino, a.Atime)
	if a.Nlink == 0 {
		v.refs.FoundUnlinked(ino)
	}
	o.keep()
	return a, nil
}

// tryGetattr reads an inode, and gives the kernel its size. That may need an attempt with the write
// lock.
func (o *op) tryGetattr(ino format.Ino, a *Attr) (done bool, _ error) {
	// Like a page request, so that the answer does not come after the invalidation of a
	// revocation: the kernel would not take over the size, and read too little.
	lk, err := o.acquireToRead(ino, coherence.UseInode)
	if err != nil {
		return false, err
	}
	lk.NoteRead(ino, "", 0)
	*a = Attr{Ino: ino}
	if err := o.readInode(lk, ino, &a.Inode); err != nil {
		return false, err
	}
	if hasGaps(&a.Inode) {
		if err := o.readWithExtents(lk, a); err != nil {
			return false, err
		}
	}
	return o.call.ConfirmSize(lk, ino, a.Size), nil
}

// Fsync makes durable everything that calls have changed until now, on any
// inode. It fails with ENOLINK if the mount has ended.
func (v *Volume) Fsync(c *Caller, _ format.Ino) error {
	v.m.TransCommitFsync.Add(1)
	o := v.start(c)
	defer o.end()
	return v.engine.Persist(&o.wait)
}

// Commit is [Volume.Fsync] by a commit, so that readers of the metadata device see the changes.
func (v *Volume) Commit(c *Caller) error {
	v.m.TransCommitFsync.Add(1)
	o := v.start(c)
	defer o.end()
	return v.engine.Sync(&o.wait)
}

// Fdatasync is [Volume.Fsync], except that a crash may take back the times and versions of files
// that were only overwritten in place. See doc/reference/semantics.md#fdatasync.
func (v *Volume) Fdatasync(c *Caller, _ format.Ino) error {
	v.m.TransCommitFsync.Add(1)
	o := v.start(c)
	defer o.end()
	return v.engine.PersistData(&o.wait)
}
