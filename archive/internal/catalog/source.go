// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/copier"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/objects"
	"scoutfs/format"
)

// Source is the dumps and the objects that some destinations have of one volume.
//
// Dumps are numbered from 0 in the order of their sequence numbers. The generation of an object is
// the number of the first dump that covers it, so its entries lie between that dump and the one
// before. No time of day has a part in this.
type Source struct {
	Objects map[destination.Place]objects.Info

	env    *env.Env
	report *env.Report
	fsid   uint64
	stores map[string]destination.Store

	dumps       []*dump
	hasDamage   bool // some dump cannot be read
	hasForeign  bool // some object is of another volume
	generations map[destination.Place]int
	failed      map[destination.Place]bool // objects whose index was reported as unreadable
	mtimes      mtimeCache
}

// uncovered is the generation of the objects that no dump covers.
const uncovered = math.MaxInt

// dump is a dump and the stores in which it has not turned out to be unreadable.
type dump struct {
	*Summary
	from    []destination.Store
	skipped map[format.Ino]bool // inodes whose lines cannot be decoded
}

func (d *dump) isPartial() bool             { return d.Missing > 0 || len(d.skipped) > 0 }
func (d *dump) mayLack(ino format.Ino) bool { return d.MayLack(ino) || d.skipped[ino] }

// NewSource returns a source without destinations. It counts in r what it cannot read.
func NewSource(e *env.Env, fsid uint64, r *env.Report) *Source {
	return &Source{
		env: e, report: r, fsid: fsid, stores: make(map[string]destination.Store),
		Objects: make(map[destination.Place]objects.Info), failed: make(map[destination.Place]bool),
	}
}

// AddStore lists a destination. It adds nothing if that does not answer.
func (s *Source) AddStore(ctx context.Context, name string, store destination.Store) error {
	h, err := ReadHistory(ctx, store) // first, so that the listing has all objects that the dumps refer to
	if err != nil {
		return err
	}
	list, err := store.List(ctx, destination.ObjectsPrefix)
	if err != nil {
		return err
	}
	s.stores[name] = store
	for _, o := range list {
		if id := destination.ObjectID(o.Key); destination.ObjectKey(id) == o.Key {
			s.Objects[destination.Place{Destination: name, Object: id}] = o
		}
	}
	for id, err := range h.Damaged {
		s.noteDamage(id, err)
	}
	for _, sum := range h.Volumes[s.fsid] {
		i, ok := slices.BinarySearchFunc(s.dumps, sum, func(d *dump, sum *Summary) int {
			return OldestFirst(d.Summary, sum)
		})
		if !ok {
			s.dumps = slices.Insert(s.dumps, i, &dump{Summary: sum, skipped: make(map[format.Ino]bool)})
		}
		s.dumps[i].from = append(s.dumps[i].from, store)
	}
	s.findGenerations()
	return nil
}

func (s *Source) noteDamage(id string, err error) {
	s.hasDamage = true
	s.env.Log.Warn("cannot read a dump: using another one, or the objects; check the destination, "+
		"and run 'scoutfs archive dump'", "dump", id, "err", err)
}

func (s *Source) findGenerations() {
	s.generations = make(map[destination.Place]int)
	for i, d := range slices.Backward(s.dumps) {
		for name, ids := range d.Covered {
			for _, id := range ids {
				s.generations[destination.Place{Destination: name, Object: id}] = i
			}
		}
		if d.Covered != nil || i == 0 || s.dumps[i-1].Seq == d.Seq {
			continue
		}
		// A dump of the first release may refer to an object whose copies were being recorded
		// while it ran. That is over if the dump before has found the same copies.
		for name, live := range d.Live {
			for id, bytes := range live {
				if s.dumps[i-1].Live[name][id] == bytes {
					s.generations[destination.Place{Destination: name, Object: id}] = i
				}
			}
		}
	}
}

// objectsOf returns the objects of the generations from first to last. It leaves out tree objects,
// whose indexes are empty.
func (s *Source) objectsOf(first, last int) (list []destination.Place) {
	for at := range s.Objects {
		g, ok := s.generations[at]
		if !ok {
			g = uncovered
		}
		if first <= g && g <= last && !copier.HasEmptyIndex(at.Object) {
			list = append(list, at)
		}
	}
	return list
}

// withoutOldCold leaves out the cold objects that the oldest dump refers to. They may be all of a
// large archive, and each would be fetched whole on the chance that it also has a deleted file.
func (s *Source) withoutOldCold(list []destination.Place) []destination.Place {
	n := len(list)
	list = slices.DeleteFunc(list, func(at destination.Place) bool {
		return len(s.dumps) > 0 && s.Objects[at].Cold && s.dumps[0].Live[at.Destination][at.Object] > 0
	})
	if n > len(list) {
		s.env.Rare.Warn("cold", "cold objects are not searched for files that were deleted before the oldest dump: "+
			"if a file is missing, move them to another storage class and repeat the command", "objects", n-len(list))
	}
	return list
}

// readIndexes calls fn for the entries of objects, one call at a time.
func (s *Source) readIndexes(ctx context.Context, list []destination.Place, fn func(*container.Entry)) {
	lock := env.NewLock(1)
	list = slices.DeleteFunc(list, func(at destination.Place) bool { return s.failed[at] })
	env.Parallel(list, func(_ int, at destination.Place) {
		if ctx.Err() != nil {
			return
		}
		err := s.stores[at.Destination].ReadIndex(ctx, s.Objects[at], func(fsid uint64, e *container.Entry) error {
			defer lock.Acquire()()
			if fsid == s.fsid {
				fn(withMtimes(e))
			} else {
				s.hasForeign = true
			}
			return nil
		})
		if env.Ignore(err, unix.ENOENT) != nil && ctx.Err() == nil {
			defer lock.Acquire()()
			s.failed[at] = true
			s.env.Fail(s.report, "cannot read the index of an object: files that only it has are left out",
				at.Destination+": "+s.Objects[at].Key, err)
		}
	})
}

// collect returns the entries of a dump that keep accepts, from the first store that has it whole.
// keep may also see entries of a damaged one.
func (s *Source) collect(ctx context.Context, d *dump, keep func(*container.Entry) bool) ([]*container.Entry, bool) {
	for ; len(d.from) > 0; d.from = d.from[1:] {
		var list []*container.Entry
		skipped := make(map[format.Ino]error)
		err := readDump(ctx, d.from[0], d.Summary, func(e *container.Entry, err error) error {
			if err != nil {
				skipped[e.Ino] = err
			} else if keep(e) {
				list = append(list, withMtimes(e))
			}
			return nil
		})
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			s.noteDamage(d.ID, err)
			continue
		}
		for _, ino := range slices.Sorted(maps.Keys(skipped)) {
			if !d.skipped[ino] {
				d.skipped[ino] = true
				s.env.Fail(s.report, "cannot read an entry of a dump: an older one is used if there is any",
					fmt.Sprintf("inode %d in dump %s", ino, d.ID), skipped[ino])
			}
		}
		return list, true
	}
	return nil, false
}

// Search returns the newest entry that keep accepts of each inode that the destinations still keep,
// whether it is deleted or not.
func (s *Source) Search(ctx context.Context, keep func(*container.Entry) bool) (Entries, error) {
	found, first := make(Entries), 0
	for i, d := range s.dumps {
		wasRead := len(d.from) > 0
		list, ok := s.collect(ctx, d, keep)
		for _, e := range list {
			found.add(e)
		}
		if !ok && wasRead && ctx.Err() == nil {
			s.env.Fail(s.report, "cannot read a dump: files that only it has are left out", d.ID, container.ErrDamaged)
		}
		if i == 0 && ok && d.HasEarlier && !d.isPartial() && !s.hasDamage {
			first = 1 // a repack has given up what was deleted before it
		}
	}
	s.readIndexes(ctx, s.withoutOldCold(s.objectsOf(first, uncovered)), func(e *container.Entry) {
		if keep(e) {
			found.add(e)
		}
	})
	return found, ctx.Err()
}

// IsExpired reports whether an inode was last seen before the oldest dump. A repack may have
// deleted its data.
func (s *Source) IsExpired(e *container.Entry) bool {
	return len(s.dumps) > 0 && e.Seq < s.dumps[0].Seq
}
