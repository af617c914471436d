// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/copier"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/objects"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
)

// Source is the dumps and the objects that some destinations have of one volume.
//
// Dumps are numbered from 0 in the order of their sequence numbers. The generation of an object is
// the number of the first dump that covers it, so its entries lie between that dump and the one
// before. No time of day has a part in this.
type Source struct {
	Objects map[destination.Place]objects.Info
	Space   *spill.Space // for all that grows with the number of inodes

	env    *env.Env
	report *env.Report
	fsid   uint64
	stores map[string]destination.Store

	dumps       []*dump
	hasDamage   bool                           // some dump cannot be read
	hasForeign  bool                           // some object is of another volume
	coveredBy   map[destination.Place]*Summary // the first dump that says so
	oldest      *Summary                       // of those that were read whole
	generations map[destination.Place]int
	failed      map[destination.Place]bool  // objects whose index was reported as unreadable
	hasWarm     map[destination.Place]bool  // cold objects whose index can be read
	segments    map[destination.Place]int64 // how many each head has
	mtimes      mtimeCache

	until time.Time // the end of the source, or zero
	isCut bool      // a search does not need the dumps before the first one

	guides       []*guide
	hasLostGuide bool
	pieces       pieceCache
	decoder      frameDecoder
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

// NewSource returns a source without destinations. It counts in r what it cannot read. The
// caller must close it.
func NewSource(e *env.Env, fsid uint64, r *env.Report) *Source {
	return &Source{
		Space: spill.New(e.Spill), env: e, report: r, fsid: fsid, stores: make(map[string]destination.Store),
		Objects: make(map[destination.Place]objects.Info), failed: make(map[destination.Place]bool),
		coveredBy: make(map[destination.Place]*Summary), hasWarm: make(map[destination.Place]bool),
	}
}

// Close frees the temporary files.
func (s *Source) Close() {
	s.Space.Close()
	if s.decoder.z != nil {
		s.decoder.z.Close()
	}
}

// Err returns why the source may have left out entries without counting a failure. A caller must
// check it before it acts on what it has found.
func (s *Source) Err() error {
	if s.hasLostGuide {
		return env.First(s.Space.Err(), errAgain)
	}
	return s.Space.Err()
}

// AddStore lists a destination. It adds nothing if that does not answer.
func (s *Source) AddStore(ctx context.Context, name string, store destination.Store) error {
	return s.add(ctx, name, store, nil)
}

func (s *Source) add(ctx context.Context, name string, store destination.Store, guides map[string]*guide) error {
	// The dumps come first, so that the listing has all objects that they refer to.
	h, err := readHistory(ctx, store, func(id string) (*Summary, error) {
		if g := guides[id]; g != nil {
			return g.Summary, nil
		}
		return s.readSummary(ctx, store, id)
	})
	if err != nil {
		return err
	}
	list, err := store.List(ctx, destination.ObjectsPrefix)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(list, func(o objects.Info) bool { return o.Cold }) {
		indexes, err := store.List(ctx, destination.IndexesPrefix)
		if err != nil {
			return err
		}
		for _, o := range indexes {
			id := strings.TrimPrefix(o.Key, destination.IndexesPrefix)
			s.hasWarm[destination.Place{Destination: name, Object: id}] = !o.Cold
		}
	}
	if err := s.countSegments(ctx, name, store, list); err != nil {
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
		i, ok := s.findDump(sum)
		g := guides[sum.ID]
		if !ok {
			d := &dump{Summary: sum, skipped: make(map[format.Ino]bool)}
			s.dumps = slices.Insert(s.dumps, i, d)
		}
		if g != nil {
			s.guides = append(s.guides, g)
		}
		s.dumps[i].from = append(s.dumps[i].from, store)
	}
	s.findGenerations()
	return nil
}

// readSummary keeps one list of objects instead of those of each dump. Only the oldest dump and
// those of release 0.2 keep Live.
func (s *Source) readSummary(ctx context.Context, store destination.Store, id string) (*Summary, error) {
	sum, err := ReadSummary(ctx, store, id)
	if err != nil {
		return nil, err
	}
	if uint64(sum.Fsid) != s.fsid {
		sum.shorten()
	}
	if sum.isBrief || sum.Covered == nil {
		return sum, nil
	}
	for name, ids := range sum.Covered {
		for _, id := range ids {
			at := destination.Place{Destination: name, Object: id}
			if old := s.coveredBy[at]; old == nil || OldestFirst(sum, old) < 0 {
				s.coveredBy[at] = sum
			}
		}
	}
	newer := sum
	clear(sum.Covered)
	if s.oldest == nil || OldestFirst(sum, s.oldest) < 0 {
		s.oldest, newer = sum, s.oldest
	}
	if newer != nil {
		newer.shorten()
	}
	return sum, nil
}

func (s *Source) noteDamage(id string, err error) {
	s.hasDamage = true
	s.env.Log.Warn("cannot read a dump: using another one, or the objects; check the destination, "+
		"and run 'scoutfs archive dump'", "dump", id, "err", err)
}

func (s *Source) findGenerations() {
	s.generations = make(map[destination.Place]int)
	for i, d := range slices.Backward(s.dumps) {
		if d.Covered != nil || d.isBrief || i == 0 || s.dumps[i-1].Seq == d.Seq {
			continue
		}
		// A dump of release 0.2 may refer to an object whose copies were being recorded
		// while it ran. That is over if the dump before has found the same copies.
		for name, live := range d.Live {
			for id, bytes := range live {
				if s.dumps[i-1].Live[name][id] == bytes {
					s.generations[destination.Place{Destination: name, Object: id}] = i
				}
			}
		}
	}
	for at, sum := range s.coveredBy {
		i, _ := s.findDump(sum)
		if g, ok := s.generations[at]; i < len(s.dumps) && (!ok || i < g) {
			s.generations[at] = i
		}
	}
}

// findDump returns the number of a dump, or that of the next one.
func (s *Source) findDump(sum *Summary) (int, bool) {
	return slices.BinarySearchFunc(s.dumps, sum, func(d *dump, sum *Summary) int { return OldestFirst(d.Summary, sum) })
}

// objectsOf returns the objects of the generations from first to last. It leaves out tree objects,
// whose indexes are empty.
func (s *Source) objectsOf(first, last int) (list []destination.Place) {
	for at := range s.Objects {
		if s.isOf(at, first, last) {
			list = append(list, at)
		}
	}
	return list
}

func (s *Source) isOf(at destination.Place, first, last int) bool {
	g, ok := s.generations[at]
	if !ok {
		g = uncovered
	}
	return first <= g && g <= last && !copier.HasEmptyIndex(at.Object)
}

// hasColdIndex reports whether the store must fetch an object before its index can be read.
func (s *Source) hasColdIndex(at destination.Place) bool { return s.Objects[at].Cold && !s.hasWarm[at] }

// withoutOldCold leaves out the objects with cold indexes that the oldest dump refers to. They may
// be all of a large archive, and each would be fetched whole on the chance that it also has a
// deleted file.
func (s *Source) withoutOldCold(list []destination.Place) []destination.Place {
	n := len(list)
	list = slices.DeleteFunc(list, func(at destination.Place) bool {
		return len(s.dumps) > 0 && s.hasColdIndex(at) && s.dumps[0].Live[at.Destination][at.Object] > 0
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
		release := lock.Acquire()
		isStopped := ctx.Err() != nil || s.Err() != nil
		release()
		if isStopped {
			return
		}
		err := s.stores[at.Destination].ReadIndex(ctx, s.Objects[at], func(fsid uint64, e *container.Entry) error {
			defer lock.Acquire()()
			if fsid == s.fsid {
				fn(withMtimes(unalias(e)))
			} else {
				s.hasForeign = true
			}
			return nil
		})
		if err != nil && ctx.Err() == nil {
			defer lock.Acquire()()
			s.failObject(at, err)
		}
	})
}

// failObject reports an object whose index cannot be read, unless a repack has deleted it.
func (s *Source) failObject(at destination.Place, err error) {
	if !errors.Is(err, unix.ENOENT) {
		s.failed[at] = true
		s.env.Fail(s.report, "cannot read the index of an object: files that only it has are left out",
			at.Destination+": "+s.Objects[at].Key, err)
	}
}

// collect calls fn for the entries of a dump that keep accepts, from the first store that has it
// whole, and reports whether there is one. keep may also see entries of a damaged one.
func (s *Source) collect(
	ctx context.Context, d *dump, keep func(*container.Entry) bool, fn func(*container.Entry),
) bool {
	list := s.Space.NewMap()
	defer list.Clear()
	for ; len(d.from) > 0; d.from = d.from[1:] {
		list.Clear()
		skipped, n := make(map[format.Ino]error), uint64(0)
		err := readDump(ctx, d.from[0], d.Summary, func(e *container.Entry, err error) error {
			if n++; err != nil {
				skipped[e.Ino] = err
			} else if keep(e) {
				list.Put(spill.Key(n), s.encode(withMtimes(e)))
			}
			return s.Err()
		})
		if ctx.Err() != nil || s.Err() != nil {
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
		for e := range s.entriesOf(list) {
			if ctx.Err() != nil {
				return false
			}
			fn(e)
		}
		return true
	}
	return false
}
