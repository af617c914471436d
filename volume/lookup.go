// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"
	"sync"
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// errAgain makes an operation start again, because what it found out before it
// had its locks is no longer so.
var errAgain = errors.New("volume: names changed")

// Lookup returns the inode that name has in dir and adds a reference to it.
// "." is dir itself, ".." its parent; for these ESTALE says that dir is gone.
// ENOENT if there is no such name. A revocation waits until the kernel knows each inode that has a
// reference. So a caller that does not pass it on must drop it before it waits for any lock.
func (v *Volume) Lookup(c *Caller, dir format.Ino, name string) (a Attr, err error) {
	if len(name) > format.MaxNameLen {
		if d, err := v.Getattr(c, dir); err == nil && d.Nlink == 0 {
			return a, syscall.ENOENT // another mount removed it; the kernel would not have asked
		}
		return a, syscall.ENAMETOOLONG
	}
	o := v.start(c)
	defer o.end()
	switch name {
	case ".":
		if err = o.take(dir, &a); notFound(err) {
			err = syscall.ESTALE
		}
		return a, err
	case "..":
		ino, err := o.parent(dir)
		if err != nil {
			return a, err
		}
		err = o.take(ino, &a)
		return a, err
	}
	for prev := format.Ino(0); ; {
		lk, err := o.lockLookedUp(dir, true)
		if err != nil {
			return a, err
		}
		ino, err := o.resolveLocked(lk, dir, name)
		if err != nil {
			return a, err
		}
		if err = o.take(ino, &a); !notFound(err) {
			return a, err
		}
		// The name was removed, or replaced, between the two locks: numbers
		// do not come back.
		if ino == prev {
			return a, corrupt("entry of directory %d leads to missing inode %d", dir, ino)
		}
		prev = ino
	}
}

// take loads ino, which a name leads to, and adds a reference. ENOENT if it has
// no link any more. The two are one step for a deletion, which looks at the
// references under the mutex. After an error what is in a means nothing.
func (o *op) take(ino format.Ino, a *Attr) error {
	lk, err := o.lockLookedUp(ino, false)
	if err == nil {
		lk.NoteRead(ino, "", 0)
		err = o.takeLocked(lk, ino, a)
		// A stuck revocation has reported its loss already, and the directory can move after it.
		isUnderOldMode := o.locks[o.nlocks-1].page != 0
		if err == nil && isUnderOldMode && isDir(&a.Inode) {
			o.v.rules.DropNames(ino)
		}
		o.releaseFrom(o.nlocks - 1)
	}
	return err
}

// takeLocked is take under the lock of the inode's group. After an error what
// is in a means nothing.
func (o *op) takeLocked(lk *lock.Lock, ino format.Ino, a *Attr) error {
	st := &o.v.stripes[stripeOf(ino)]
	st.RLock()
	a.Ino = ino
	err := o.readInode(lk, ino, &a.Inode)
	switch {
	case err == syscall.ESTALE, err == nil && a.Nlink == 0:
		err = syscall.ENOENT
	case err == nil:
		o.countPreallocated(lk, a)
		a.Atime = o.v.atimes.get(ino, a.Atime)
		o.v.refs.Add(ino, a.Inode.Nlink, isDir(&a.Inode))
	}
	st.RUnlock()
	if err == nil {
		o.call.GuardEntry(lk, ino, a.Size, isReg(&a.Inode))
	}
	return err
}

// parent returns the directory of dir's first backref; the root is its own.
// ESTALE if there is none.
func (o *op) parent(dir format.Ino) (format.Ino, error) {
	if dir == format.RootIno {
		return dir, nil
	}
	n := o.nlocks
	lk, err := o.lockRead(dir)
	if err != nil {
		return 0, err
	}
	defer o.releaseFrom(n)
	_, ino, _, err := o.firstBackref(lk, dir, 0, 0)
	if notFound(err) {
		return 0, syscall.ESTALE
	}
	return ino, err
}

// entry is a collected directory entry; its name is a part of a batch's bytes.
type entry struct {
	ino       format.Ino
	pos       uint64
	typ       uint8
	unread    bool // damage keeps the inode's attributes from being read
	off, size int
}

// batch is about a page of directory entries.
type batch struct {
	entries []entry
	names   []byte
	attrs   [plusChunk]Attr // the attributes of one chunk of entries, for ReadDirPlus
}

const (
	batchEntries = 128
	batchBytes   = 4096
	plusChunk    = 32                   // entries whose attributes are read at once
	lastPos      = format.MaxKeyU64 - 1 // the last position that is searched
)

var batchPool = sync.Pool{New: func() any {
	return &batch{entries: make([]entry, 0, batchEntries), names: make([]byte, 0, batchBytes+format.MaxNameLen)}
}}

// ReadDir calls fn for the entries of dir with positions from pos on, in order, until fn returns
// false. "." has position 0, ".." 1; to go on later, start at the last accepted entry's position
// plus one. It holds no lock while fn runs. Entries that are added meanwhile are listed, too,
// unless the caller has a [Listing]. ENOENT if dir was removed.
func (v *Volume) ReadDir(c *Caller, dir format.Ino, pos uint64, fn func(e *DirEntry) bool) error {
	o := v.start(c)
	defer o.end()
	o.wait.scan = true
	return o.readDir(dir, pos, fn)
}

// ReadDirPlus is ReadDir with the attributes of each entry. Every entry that
// fn accepts gets a reference, except "." and "..", whose attributes are nil, and those whose
// attributes are nil because of damage. An entry that is removed meanwhile is left out.
func (v *Volume) ReadDirPlus(c *Caller, dir format.Ino, pos uint64, fn func(e *DirEntry, a *Attr) bool) error {
	o := v.start(c)
	defer o.end()
	o.wait.scan = true
	b := batchPool.Get().(*batch)
	defer batchPool.Put(b)
	for {
		next, done, err := o.collect(b, dir, pos)
		if err != nil {
			return err
		}
		for part := b.entries; len(part) > 0; {
			n, err := o.takeAll(b, part)
			if !o.give(b, part[:n], fn) {
				return nil
			}
			if err != nil {
				return err
			}
			part = part[n:]
		}
		if done {
			return nil
		}
		pos = next
	}
}

// takeAll fills b.attrs for entries from the first on, with a reference for
// each, under the locks of their groups, and returns how many it did. The
// number is 0 in the attributes of those that are gone.
func (o *op) takeAll(b *batch, part []entry) (n int, err error) {
	base := o.nlocks
	defer func() { o.releaseFrom(base) }()
	var lk *lock.Lock
	var locked uint64
	for ; n < min(len(part), plusChunk); n++ {
		e := &part[n]
		b.attrs[n].Ino = 0
		if e.pos < format.FirstReaddirPos {
			continue
		}
		if lk == nil || group(e.ino) != locked {
			o.releaseFrom(base)
			if lk, err = o.lockListed(e.ino); err != nil {
				return n, err
			}
			locked = group(e.ino)
			lk.NoteRead(e.ino, "", 0)
		}
		if err := o.takeLocked(lk, e.ino, &b.attrs[n]); err != nil {
			b.attrs[n].Ino = 0
			e.unread = errors.Is(err, syscall.EIO)
			if !notFound(err) && !e.unread {
				return n, err
			}
		} else {
			o.hasRefs = true
		}
	}
	return n, nil
}

// give hands entries and their attributes to fn, and drops the references of
// those that it does not accept. It reports whether fn accepted all.
func (o *op) give(b *batch, part []entry, fn func(e *DirEntry, a *Attr) bool) bool {
	accepting := true
	for i := range part {
		e, a := &part[i], &b.attrs[i]
		if a.Ino == 0 {
			if e.pos >= format.FirstReaddirPos && !e.unread {
				continue // it was removed meanwhile
			}
			a = nil // a dot entry or an unreadable inode is listed without attributes
		}
		if accepting {
			o.entry = DirEntry{Ino: e.ino, Pos: e.pos, Type: e.typ, Name: b.names[e.off : e.off+e.size]}
			accepting = fn(&o.entry, a)
			if accepting {
				continue
			}
		}
		if a != nil {
			o.v.Forget(a.Ino, 1)
		}
	}
	return accepting
}

func (o *op) readDir(dir format.Ino, pos uint64, fn func(e *DirEntry) bool) error {
	b := batchPool.Get().(*batch)
	defer batchPool.Put(b)
	for {
		next, done, err := o.collect(b, dir, pos)
		if err != nil {
			return err
		}
		for i := range b.entries {
			e := &b.entries[i]
			o.entry = DirEntry{Ino: e.ino, Pos: e.pos, Type: e.typ, Name: b.names[e.off : e.off+e.size]}
			if !fn(&o.entry) {
				return nil
			}
		}
		if done {
			return nil
		}
		pos = next
	}
}

// collect fills b with entries of dir from pos on, under its lock. next is
// where to go on unless done.
func (o *op) collect(b *batch, dir format.Ino, pos uint64) (next uint64, done bool, err error) {
	b.entries, b.names = b.entries[:0], b.names[:0]
	lk, err := o.lockListed(dir)
	if err != nil {
		return 0, false, err
	}
	defer o.releaseFrom(o.nlocks - 1)
	lk.NoteRead(dir, "", pos+1)
	st := &o.v.stripes[stripeOf(dir)]
	st.RLock()
	defer st.RUnlock()
	var in format.Inode
	if err := o.readInode(lk, dir, &in); err != nil {
		return 0, false, err
	}
	if !isDir(&in) {
		return 0, false, syscall.ENOTDIR
	}
	if in.Nlink == 0 { // removed, and still open
		return 0, false, syscall.ENOENT
	}
	o.v.accessed(o.c, dir, &in)
	last := o.c.Listing.last(&in, pos)
	if pos, err = o.collectDots(b, lk, dir, pos); err != nil {
		return 0, false, err
	}
	for pos <= last && len(b.entries) < batchEntries && len(b.names) < batchBytes {
		key, end := format.KeyReaddir(dir, pos), format.KeyReaddir(dir, last)
		n, err := o.v.engine.Next(&o.wait, lk, &key, &end, o.buf[:])
		if notFound(err) {
			return 0, true, nil
		}
		if err != nil {
			return 0, false, err
		}
		d, name, ok := format.ParseDirent(o.buf[:min(n, len(o.buf))])
		if !ok {
			return 0, false, o.badName(&o.v.m.CorruptDirentReaddirNameLen, "SC_DIRENT_READDIR_NAME_LEN", key, n)
		}
		b.add(d.Ino, key.Second, format.DirentDT(d.Type), name)
		pos = key.Second + 1
	}
	return pos, pos > last, nil
}

// collectDots adds "." and "..", which are not stored.
func (o *op) collectDots(b *batch, lk *lock.Lock, dir format.Ino, pos uint64) (uint64, error) {
	const dt = 4 // DT_DIR
	if pos == 0 {
		b.add(dir, 0, dt, []byte("."))
	}
	if pos <= 1 {
		up := dir
		if dir != format.RootIno {
			_, parent, _, err := o.firstBackref(lk, dir, 0, 0)
			if err != nil && !notFound(err) {
				return 0, err
			}
			if err == nil {
				up = parent
			}
		}
		b.add(up, 1, dt, []byte(".."))
	}
	return max(pos, format.FirstReaddirPos), nil
}

func (b *batch) add(ino format.Ino, pos uint64, typ uint8, name []byte) {
	b.entries = append(b.entries, entry{ino: ino, pos: pos, typ: typ, off: len(b.names), size: len(name)})
	b.names = append(b.names, name...)
}
