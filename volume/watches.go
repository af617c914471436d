// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"slices"
	"syscall"

	"scoutfs/format"
	"scoutfs/txn"
)

// This file lets a file that changes during its copy get read checksums. Before the archiver reads
// the file, it begins a watch, which is a further record of changes. The earlier checksums stay in
// force meanwhile, so they still check what the copy reads. When the archiver brings the new
// tables, the watch becomes their record. A watch obeys the rules of changes.go.

// mayHaveWatches is false for a file of one chunk, of which any change leaves nothing to check.
func mayHaveWatches(in *format.Inode) bool { return in.NextXattrID > 0 && in.Size > format.ChunkSize }

func isWatch(name string) bool { return slices.Contains(format.WatchNames[:], name) }

// loadWatches sets l.watches to the valid watches of a file.
func (o *op) loadWatches(s *inodeEdit, l *changeLog, mayWait bool) error {
	for _, name := range format.WatchNames {
		changes, x, err := o.findChanges(s, name, nil, mayWait)
		if err != nil {
			return err
		}
		if changes != nil {
			key := format.KeyXattr(s.ino, format.XattrNameHash(name), x.id, 0)
			l.watches = append(l.watches, changeRecord{name: name, changes: changes, key: key, isStored: true})
		}
	}
	if l.watches == nil {
		o.v.versions.withoutWatches.add(s.ino)
	}
	return nil
}

// beginWatch begins a watch anew, unless the file has checksums of its present version. It leaves
// the file's place in the index alone, since another agent would otherwise copy the file too.
func (o *op) beginWatch(s *inodeEdit, name string) error {
	return o.changeFull(nil, txn.Allocating, func() error {
		if err := cmp.Or(o.checkAlive(s), checkArchived(&s.in, s.in.DataVersion)); err != nil {
			return err
		}
		first, err := o.findSums(s.lk, s.ino, format.FirstSums)
		if err != nil || first.Version() == s.in.DataVersion || s.in.Size <= format.ChunkSize {
			return err
		}
		o.v.versions.withoutWatches.remove(s.ino)
		if err := o.storeHidden(s, name, format.AppendChanges(nil, s.in.DataVersion)); err != nil {
			return err
		}
		key := format.KeyInode(s.ino)
		return o.tx.Update(s.lk, &key, format.Bytes(&s.in)[:format.InodeSize(o.v.vers)])
	})
}

// admitSums fails with ESTALE unless the mount knows all changes since the data version of some new
// tables. It returns the record that these tables need, or nil if the file has it or needs none.
func (o *op) admitSums(s *inodeEdit, version uint64) (format.Changes, error) {
	err := checkArchived(&s.in, version)
	if err != syscall.ESTALE || version > s.in.DataVersion {
		return nil, err
	}
	if err := o.loadChangeLog(s, true); err != nil || s.log == nil {
		return nil, cmp.Or(err, error(syscall.ESTALE))
	}
	l := s.log
	if l.changes != nil && l.changes.Base() == version {
		return nil, nil
	}
	hasNewerSums := l.changes != nil && l.changes.Base() > version
	// A watch may count more chunks as changed than the present record, and so hide known damage.
	if hasNewerSums || o.isDamaged(s) {
		return nil, syscall.ESTALE
	}
	var best format.Changes
	for _, w := range l.watches {
		if base := w.changes.Base(); base <= version && (best == nil || base > best.Base()) {
			best = w.changes
		}
	}
	if best == nil {
		return nil, syscall.ESTALE
	}
	best.Rebase(version)
	return best, nil
}

// endWatches removes the watches that the tables of a data version have made useless.
func (o *op) endWatches(s *inodeEdit, version uint64) error {
	if !mayHaveWatches(&s.in) {
		return nil
	}
	for _, name := range format.WatchNames {
		changes, x, err := o.findChanges(s, name, nil, true)
		if err == nil && x.parts > 0 && (changes == nil || changes.Base() <= version) {
			err = o.storeHidden(s, name, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
