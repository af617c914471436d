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
//
// The watch of appends tells the archiver that a copy is exact although its file has grown. It
// gives no checksums, since it does not record the chunks that an append fills.

var allWatches = append([]string{format.AppendsName}, format.WatchNames[:]...)

// watchesOf returns the watches that a file may have. Any change leaves nothing to check in a file
// of one chunk.
func watchesOf(in *format.Inode) []string {
	if in.Size <= format.ChunkSize {
		return allWatches[:1]
	}
	return allWatches
}

func isWatch(name string) bool { return slices.Contains(format.WatchNames[:], name) }

// loadWatches sets l.watches to the valid watches of a file.
func (o *op) loadWatches(s *inodeEdit, l *changeLog, mayWait bool) error {
	for _, name := range watchesOf(&s.in) {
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

// addToWatches records that the bytes [off, end) of a file are about to change.
func (o *op) addToWatches(s *inodeEdit, off, end uint64, isAppend bool) {
	for i := range s.log.watches {
		w := &s.log.watches[i]
		switch {
		case w.name != format.AppendsName && !w.changes.Covers(off, end):
			o.addChange(s, w, off, end)
		case w.name == format.AppendsName && !isAppend && w.changes.IsEmpty():
			o.addChange(s, w, 0, toTheEnd)
		}
	}
}

// needsWatch is false for a file that has checksums of its present version. All copies share the
// watch of appends, so one that is running goes on.
func (o *op) needsWatch(s *inodeEdit, name string) (bool, error) {
	if name == format.AppendsName {
		running, _, err := o.findChanges(s, name, nil, true)
		return running == nil || !running.IsEmpty(), err
	}
	first, err := o.findSums(s.lk, s.ino, format.FirstSums)
	return first.Version() != s.in.DataVersion && s.in.Size > format.ChunkSize, err
}

// beginWatch begins a watch anew if the file needs it. It leaves the file's place in the index
// alone, since another agent would otherwise copy the file too.
func (o *op) beginWatch(s *inodeEdit, name string) error {
	return o.changeFull(nil, txn.Allocating, func() error {
		if err := cmp.Or(o.checkAlive(s), checkArchived(&s.in, s.in.DataVersion)); err != nil {
			return err
		}
		if isNeeded, err := o.needsWatch(s, name); err != nil || !isNeeded {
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
		if base := w.changes.Base(); isWatch(w.name) && base <= version && (best == nil || base > best.Base()) {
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
	for _, name := range watchesOf(&s.in)[1:] {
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
