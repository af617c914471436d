// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"strings"
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// checkName refuses names that no directory can hold.
func checkName(name string) error {
	switch {
	case len(name) > format.MaxNameLen:
		return syscall.ENAMETOOLONG
	case name == "":
		return syscall.ENOENT
	case name == "." || name == "..":
		return syscall.EEXIST
	case strings.IndexByte(name, '/') >= 0 || strings.IndexByte(name, 0) >= 0:
		return syscall.EINVAL
	}
	return nil
}

// badName reports an entry item whose name has an impossible length.
func (o *op) badName(n counter, id string, key format.Key, valLen int) error {
	n.Add(1)
	o.v.log.Error("volume: "+id+": bad length of a name: unmount everywhere and run scoutfs check", "key", key,
		"length", valLen-format.DirentHdrSize)
	return corrupt("%s: item %v of %d bytes", id, key, valLen)
}

// findName looks name up in dir. ENOENT if it is not there.
func (o *op) findName(lk *lock.Lock, dir format.Ino, name string) (format.DirentHdr, error) {
	hash := format.NameHash(name)
	key := format.KeyDirent(dir, hash, 0)
	last := key
	last.Third = format.MaxKeyU64
	for {
		n, err := o.v.engine.Next(&o.wait, lk, &key, &last, o.buf[:])
		if err != nil {
			return format.DirentHdr{}, err
		}
		d, got, ok := format.ParseDirent(o.buf[:min(n, len(o.buf))])
		if !ok {
			return d, o.badName(&o.v.m.CorruptDirentNameLen, "SC_DIRENT_NAME_LEN", key, n)
		}
		if string(got) == name {
			return d, nil
		}
		if key.Third == format.MaxKeyU64 {
			return d, syscall.ENOENT
		}
		key.Third++
	}
}

// firstBackref returns the first entry that leads to ino at or after (dir,
// pos), and where it is. The name is in o.buf until the next call. ENOENT if
// there is none.
func (o *op) firstBackref(
	lk *lock.Lock, ino, dir format.Ino, pos uint64,
) (d format.DirentHdr, parent format.Ino, name []byte, err error) {
	key := format.KeyBackref(ino, dir, pos)
	last := format.KeyBackref(ino, format.Ino(format.MaxKeyU64), format.MaxKeyU64)
	n, err := o.v.engine.Next(&o.wait, lk, &key, &last, o.buf[:])
	if err != nil {
		return d, 0, nil, err
	}
	d, name, ok := format.ParseDirent(o.buf[:min(n, len(o.buf))])
	if !ok {
		return d, 0, nil, o.badName(&o.v.m.CorruptDirentBackrefNameLen, "SC_DIRENT_BACKREF_NAME_LEN", key, n)
	}
	d.Pos = key.Third
	return d, format.Ino(key.Second), name, nil
}

// addEntry creates the three items of a new entry at the end of dir and takes
// its position from the directory. It changes no size or time.
func (o *op) addEntry(dir, target *inodeEdit, name string) error {
	d := format.DirentHdr{
		Ino: target.ino, Hash: format.NameHash(name), Pos: dir.in.NextReaddirPos,
		Type: format.DirentType(target.in.Mode),
	}
	dir.in.NextReaddirPos++
	o.v.archive.noteName(dir.ino, name)
	val := format.AppendDirent(o.val[:0], d, name)
	key := format.KeyDirent(dir.ino, d.Hash, d.Pos)
	if err := o.tx.Create(dir.lk, &key, val); err != nil {
		return err
	}
	key = format.KeyReaddir(dir.ino, d.Pos)
	if err := o.tx.Create(dir.lk, &key, val); err != nil {
		return err
	}
	key = format.KeyBackref(target.ino, dir.ino, d.Pos)
	return o.tx.Create(target.lk, &key, val)
}

// removeEntry deletes the three items of the entry d of dir.
func (o *op) removeEntry(dir, target *inodeEdit, d format.DirentHdr) error {
	key := format.KeyDirent(dir.ino, d.Hash, d.Pos)
	if err := o.tx.Delete(dir.lk, &key); err != nil {
		return entryError(err)
	}
	key = format.KeyReaddir(dir.ino, d.Pos)
	if err := o.tx.Delete(dir.lk, &key); err != nil {
		return entryError(err)
	}
	key = format.KeyBackref(target.ino, dir.ino, d.Pos)
	return entryError(o.tx.Delete(target.lk, &key))
}

// entryError makes a missing item of an entry that is there a corruption.
func entryError(err error) error {
	if notFound(err) {
		return corrupt("an entry lacks one of its items")
	}
	return err
}

// resolve finds the number that name has in dir, under a lock that it holds
// only for that. ENOENT if it is not there.
func (o *op) resolve(dir format.Ino, name string) (format.Ino, error) {
	lk, err := o.lockRead(dir)
	if err != nil {
		return 0, err
	}
	return o.resolveLocked(lk, dir, name)
}

// resolveLocked is resolve under the last lock of the operation, which it releases.
func (o *op) resolveLocked(lk *lock.Lock, dir format.Ino, name string) (format.Ino, error) {
	lk.NoteRead(dir, name, 0)
	st := &o.v.stripes[stripeOf(dir)]
	st.RLock()
	d, err := o.findName(lk, dir, name)
	st.RUnlock()
	o.releaseFrom(o.nlocks - 1)
	return d.Ino, err
}

// expect looks name up in dir again, under the final locks, and checks that it
// leads to the inode that the locks are for. errAgain if it does not.
func (o *op) expect(dir, target *inodeEdit, name string) (format.DirentHdr, error) {
	d, err := o.findName(dir.lk, dir.ino, name)
	if err == nil && d.Ino != target.ino {
		err = errAgain
	}
	return d, err
}

// expectNone checks that dir can take the new name. EEXIST if it has it,
// ENOENT if dir is itself removed, ENOTDIR if it is no directory, EPERM if it is held.
func (o *op) expectNone(dir *inodeEdit, name string) error {
	if err := checkDir(&dir.in); err != nil {
		return err
	}
	_, err := o.findName(dir.lk, dir.ino, name)
	if err == nil {
		return syscall.EEXIST
	}
	if !notFound(err) {
		return err
	}
	if isRetained(&dir.in) {
		return syscall.EPERM
	}
	return nil
}

func checkDir(in *format.Inode) error {
	if !isDir(in) {
		return syscall.ENOTDIR
	}
	if in.Nlink == 0 {
		return syscall.ENOENT
	}
	return nil
}
