// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"bytes"
	"cmp"
	"slices"
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

// This file keeps the tables of read checksums, which the archiver computes. A table names its data
// version, and a write does not touch it: changes.go records the chunks that have changed since.
// See doc/reference/semantics.md#read-checksums.

// sumsPerStep is how many tables one transaction removes.
const sumsPerStep = 64

// sumsKeys returns the range of keys in which the table for an offset of a file would be.
func (o *op) sumsKeys(ino format.Ino, off uint64) (first, last format.Key) {
	hash := format.CRC32C(format.AppendSumsName(o.val[:0], off))
	return format.KeyXattr(ino, hash, 0, 0), format.KeyXattr(ino, hash, format.MaxKeyU64, 255)
}

// lacksSums reports whether the cached items show that a range of a file has no valid checksums.
// It neither waits nor allocates.
func (o *op) lacksSums(s *inodeEdit, off, end uint64) bool {
	if s.in.NextXattrID == 0 {
		return true
	}
	const span = format.ChunkSize * format.TableChunks
	hasEarlierTable := false
	for at := off - off%span; at < end; at += span {
		for key, last := o.sumsKeys(s.ino, at); ; key.Third, key.Fourth = key.Third+1, 0 {
			n, err := o.v.engine.CachedNext(s.lk, &key, &last, o.buf[:])
			if notFound(err) {
				break
			}
			if err != nil {
				return false
			}
			_, _, val, ok := format.ParseXattr(o.buf[:min(n, len(o.buf))])
			if !ok || format.Sums(val).Version() == s.in.DataVersion || key.Third == format.MaxKeyU64 {
				return false
			}
			hasEarlierTable = true
		}
	}
	if !hasEarlierTable {
		return true
	}
	changes, _, err := o.findChanges(s, format.ChangesName, o.changes[:], false)
	return err == nil && (changes == nil || changes.Covers(off, end))
}

// findSums returns a table in the memory of o.buf, or nil if the file lacks it.
func (o *op) findSums(lk *lock.Lock, ino format.Ino, name string) (format.Sums, error) {
	_, val, err := o.findXattr(lk, ino, name)
	if err == errNoAttr {
		return nil, nil
	}
	return val, err
}

// loadSums sets o.sums to the checksums of the chunks that have the bytes [off, end) of a file. It
// reports whether there is any.
func (o *op) loadSums(s *inodeEdit, off, end uint64) (found bool, _ error) {
	if o.unchecked || o.lacksSums(s, off, end) {
		return false, nil
	}
	// A block device overwrites its file without a new version.
	if _, isAttached, err := o.marks.read(s); isAttached || err != nil {
		return false, err
	}
	changes, _, err := o.findChanges(s, format.ChangesName, o.changes[:], true)
	if err != nil {
		return false, err
	}
	version := s.in.DataVersion
	if changes != nil {
		version = changes.Base()
	}
	o.sums = o.sums[:0]
	var table format.Sums
	for at := off - off%format.ChunkSize; at < end; at += format.ChunkSize {
		if at <= off || at/format.ChunkSize%format.TableChunks == 0 {
			if table, err = o.findSums(s.lk, s.ino, string(format.AppendSumsName(o.val[:0], at))); err != nil {
				return false, err
			}
			if table.Version() != version {
				table = nil
			}
		}
		sum := table.At(at)
		if changes.Touches(at, at+1) {
			sum = 0
		}
		o.sums = append(o.sums, sum)
		found = found || sum != 0
	}
	return found, nil
}

// changeSums is setXattr for a table or a watch.
func (o *op) changeSums(s *inodeEdit, x *xattrChange) error {
	if x.val == nil {
		return o.removeSums(s)
	}
	isAnyWatch := slices.Contains(allWatches, x.name)
	if isAnyWatch && len(x.val) == 0 {
		return o.beginWatch(s, x.name)
	}
	if format.Sums(x.val).Version() == 0 || isAnyWatch || len(x.name) > len(format.SumsPrefix)+20 {
		return syscall.EINVAL
	}
	if o.hasSums(s, x.name, x.val) {
		return nil
	}
	for {
		err := o.changeFull(nil, txn.Allocating, func() error { return o.addSums(s, x.name, x.val) })
		if err != errAgain {
			return err
		}
		if err := o.removeTables(s, format.Sums(x.val).Version()); err != nil && err != errAgain {
			return err
		}
	}
}

// hasSums reports whether a table has some checksums already, as in most recalls. Unlike a change,
// it does not wait for the reads of the file. It leaves all errors to [op.addSums].
func (o *op) hasSums(s *inodeEdit, name string, wanted format.Sums) bool {
	if o.v.versions.withoutSums.has(s.ino) {
		return false
	}
	stripe := &o.v.stripes[stripeOf(s.ino)]
	stripe.RLock()
	defer stripe.RUnlock()
	var in format.Inode
	if o.readInode(s.lk, s.ino, &in) != nil || checkArchived(&in, wanted.Version()) != nil {
		return false
	}
	table, err := o.findSums(s.lk, s.ino, name)
	if err != nil || table.Version() != wanted.Version() {
		return false
	}
	for off := uint64(0); off < format.TableChunks*format.ChunkSize; off += format.ChunkSize {
		if sum := wanted.At(off); sum != 0 && sum != table.At(off) {
			return false
		}
	}
	return true
}

// addSums adds checksums to a table, since the pieces of a recall arrive in any order. It returns
// errAgain if the file still has the tables of an earlier version.
func (o *op) addSums(s *inodeEdit, name string, added format.Sums) error {
	changes, err := o.admitSums(s, added.Version())
	if err := cmp.Or(o.checkAlive(s), err); err != nil {
		return err
	}
	s.isVersionKnown = true
	o.v.versions.withoutSums.remove(s.ino)
	table := format.NewSums(added.Version())
	switch first, err := o.findSums(s.lk, s.ino, format.FirstSums); {
	case err != nil:
		return err
	case first != nil && first.Version() != added.Version():
		return errAgain
	case first == nil:
		if err := o.beginSums(s, name, table, changes); err != nil {
			return err
		}
	case changes != nil: // the tables have lost their record
		return errAgain
	}
	old, err := o.findSums(s.lk, s.ino, name)
	if err != nil {
		return err
	}
	if old.Version() == added.Version() {
		table = slices.Clone(old)
	}
	for off := uint64(0); off < format.TableChunks*format.ChunkSize; off += format.ChunkSize {
		if sum := added.At(off); sum != 0 {
			table = table.With(off, sum)
		}
	}
	if bytes.Equal(table, old) && s.in == s.old { // a scrub must not make all files look changed
		return nil
	}
	if _, err := o.storeXattr(s, sumsChange(name, table)); err != nil {
		return err
	}
	s.in.Version++
	return o.writeInode(s)
}

// beginSums prepares a file without tables for the one with a name. It stores the changes since
// that table's version if there are any.
func (o *op) beginSums(s *inodeEdit, name string, first format.Sums, changes format.Changes) error {
	if err := o.endWatches(s, first.Version()); err != nil {
		return err
	}
	if changes != nil {
		if err := o.storeHidden(s, format.ChangesName, changes); err != nil {
			return err
		}
	}
	if name == format.FirstSums {
		return nil
	}
	return o.storeHidden(s, format.FirstSums, first)
}

func sumsChange(name string, table []byte) *xattrChange {
	x := &xattrChange{name: name, val: table, tags: tagged{set: format.TagHide}}
	if table == nil {
		x.flags = XattrReplace
	}
	return x
}

// removeSums removes all tables of a file, and all its records of changes.
func (o *op) removeSums(s *inodeEdit) error { return o.removeTables(s, 0) }

// checkReplaceable fails unless the tables of a file are still in the way of those of a version.
// Another copy may have stored its tables meanwhile, and ended the watch of this one.
func (o *op) checkReplaceable(s *inodeEdit, version uint64) error {
	changes, err := o.admitSums(s, version)
	if err != nil || changes != nil {
		return err
	}
	first, err := o.findSums(s.lk, s.ino, format.FirstSums)
	if err == nil && first.Version() == version {
		return errAgain
	}
	return err
}

// removeTables makes room for the tables of the version next, and keeps the watches for them. With
// 0 it removes those too. The first table goes last, so that after a crash it shows that some are
// left.
func (o *op) removeTables(s *inodeEdit, next uint64) error {
	if first, err := o.findSums(s.lk, s.ino, format.FirstSums); first == nil {
		return err
	}
	key := format.KeyXattr(s.ino, 0, 0, 0)
	for more := true; more; {
		var names []string
		for more && len(names) < sumsPerStep {
			name, err := o.nextXattr(s.lk, &key)
			if err != nil && !notFound(err) {
				return err
			}
			stays := next != 0 && isWatch(string(name))
			if format.IsLaterSums(name) && !stays || string(name) == format.ChangesName {
				names = append(names, string(name))
			}
			if key, more = afterXattr(key); err != nil || !more {
				names, more = append(names, format.FirstSums), false
			}
		}
		err := o.changeFull(nil, txn.Freeing, func() error {
			if err := o.checkAlive(s); err != nil {
				return err
			}
			if next != 0 {
				if err := o.checkReplaceable(s, next); err != nil {
					return err
				}
			}
			o.v.versions.expose(s.ino, o.tx.Seq()) // a crash brings the tables back
			for _, name := range names {
				if err := o.storeHidden(s, name, nil); err != nil {
					return err
				}
			}
			s.in.Version++
			return o.writeInode(s)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
