// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// Timeline is the dumps and the objects that some destinations have of one volume.
//
// Dumps are numbered from 0 in the order of their sequence numbers. The period of an object is
// the number of the first dump that covers it, so its entries lie between that dump and the one
// before. No time of day has a part in this.
//
// A timeline has three modes. It can be in several at once, but a strict one never follows leads.
//
//   - It is strict if a store that does not answer ends it. See [Timeline.failsFor].
//   - It has an end if it shows a past time. See [Timeline.hasEnd].
//   - It follows the leads if it does not list the objects. See [Timeline.followsLeads].
type Timeline struct {
	Space *spill.Space // holds all that grows with the number of inodes or objects
	// DatesByObjects gives each entry of an index the time from which a tree has it.
	DatesByObjects bool

	env    *env.Env
	report *env.Report
	branch Branch
	stores map[string]destination.Store

	dumps      []*dump
	dumpsIn    map[string][]string   // keyed by destination: the IDs of the dumps of all volumes
	failure    error                 // the first failure of a store or of the volume that no caller was told of
	hasDamage  bool                  // some dump cannot be read
	hasForeign bool                  // some object is of another volume
	listed     map[string]*inventory // keyed by destination
	failed     *spill.Map            // keyed by place: objects whose index was reported as unreadable
	coverage
	mtimes     mtimeCache
	known      *spill.Map                 // keyed by place: the results of [Timeline.isKnown]
	beforeFork Inodes                     // see [Timeline.IsShared]
	forgotten  map[destination.Place]bool // see [Timeline.Forget]

	isStrict bool       // only [Open] sets it
	until    time.Time  // only [Timeline.endAt] sets it
	leads    *spill.Map // keyed by place: the objects that no guide knows

	guides       []*guide
	guided       *spill.Map // keyed by place: the ID of the dump whose guide knows the object
	hasLostGuide bool
	pieces       pieceCache
	decoder      frameDecoder
}

// hasEnd reports whether the timeline stops at a time, after which entries and objects are late.
func (tl *Timeline) hasEnd() bool { return !tl.until.IsZero() }

// followsLeads reports whether the timeline takes its objects from the leads in the volume. Only a
// timeline from [NewSearch] begins in that way, and it lists the objects once the leads fall short.
func (tl *Timeline) followsLeads() bool { return tl.leads != nil }

// dump is a dump and the stores in which it has not turned out to be unreadable.
type dump struct {
	*Summary
	from    []destination.Store
	skipped map[format.Ino]bool // inodes whose lines cannot be decoded
}

func (d *dump) isPartial() bool             { return d.Missing > 0 || len(d.skipped) > 0 }
func (d *dump) mayLack(ino format.Ino) bool { return d.MayLack(ino) || d.skipped[ino] }

// NewTimeline returns a timeline without destinations. It counts in r what it cannot read. The
// caller must close it.
func NewTimeline(e *env.Env, fsid uint64, r *env.Report) *Timeline {
	return newTimeline(e, spill.New(e.Spill), Branch{generations: []uint64{fsid}}, r)
}

func newTimeline(e *env.Env, space *spill.Space, b Branch, r *env.Report) *Timeline {
	return &Timeline{
		Space: space, env: e, report: r, branch: b, stores: make(map[string]destination.Store),
		listed: make(map[string]*inventory), failed: space.NewMap(), guided: space.NewMap(),
		coverage: newCoverage(space), dumpsIn: make(map[string][]string), known: space.NewMap(),
		beforeFork: Inodes{space.NewMap()},
	}
}

// Close frees the temporary files.
func (tl *Timeline) Close() {
	tl.Space.Close()
	if tl.decoder.z != nil {
		tl.decoder.z.Close()
	}
}

// Err returns why the timeline may have left out entries without counting a failure. A caller must
// check it before it acts on what it has found.
func (tl *Timeline) Err() error {
	if tl.hasLostGuide {
		return cmp.Or(tl.failure, tl.Space.Err(), errAgain)
	}
	return cmp.Or(tl.failure, tl.Space.Err())
}

// AddStore lists a destination. It adds nothing if that does not answer.
func (tl *Timeline) AddStore(ctx context.Context, name string, store destination.Store) error {
	// The dumps come first, so that the listing has all objects that they refer to.
	h, err := readHistory(ctx, store, func(id string) (*Summary, error) {
		if sum := summaryInID(id); sum != nil { // the rest is read when it is needed
			return sum, nil
		}
		return tl.readSummary(ctx, store, id)
	})
	if err != nil {
		return err
	}
	if err := tl.list(ctx, name, store); err != nil {
		return err
	}
	tl.addDumps(name, store, h, nil)
	return nil
}

// addDumps adds a destination, and returns those of its dumps that are in the branch, in order.
func (tl *Timeline) addDumps(name string, store destination.Store, h History, guides map[string]*guide) []*Summary {
	tl.stores[name] = store
	for id, err := range h.Damaged {
		tl.dumpsIn[name] = append(tl.dumpsIn[name], id)
		tl.noteDamage(id, err)
	}
	all := slices.Concat(slices.Collect(maps.Values(h.Volumes))...)
	slices.SortFunc(all, OldestFirst)
	var added []*Summary
	for _, sum := range all {
		tl.dumpsIn[name] = append(tl.dumpsIn[name], sum.ID)
		if !tl.hasDump(name, sum) {
			continue
		}
		i, ok := tl.findDump(sum)
		if !ok {
			tl.dumps = slices.Insert(tl.dumps, i, &dump{Summary: sum, skipped: make(map[format.Ino]bool)})
		}
		if g := guides[sum.ID]; g != nil {
			tl.guides = append(tl.guides, g)
		}
		tl.dumps[i].from = append(tl.dumps[i].from, store)
		added = append(added, sum)
	}
	return added
}

// failsFor reports whether an error ends a strict timeline. That passes over what is damaged or
// missing, but not over a store that does not answer now.
func (tl *Timeline) failsFor(err error) bool {
	isLasting := env.Is(err, container.ErrDamaged, spill.ErrDamaged, objects.ErrCold, unix.EOPNOTSUPP, unix.ENOENT)
	if !tl.isStrict || isLasting {
		return false
	}
	tl.failure = cmp.Or(tl.failure, err)
	return true
}

func (tl *Timeline) noteDamage(id string, err error) {
	if tl.failsFor(err) {
		return
	}
	tl.hasDamage = true
	tl.hasLostGuide = tl.hasLostGuide || tl.followsLeads() // the leads leave out what the oldest dump covers
	tl.env.Log.Warn("cannot read a dump: using another one, or the objects; check the destination, "+
		"and run 'scoutfs archive dump'", "dump", id, "err", err)
}

// findDump returns the number of a dump, or that of the next one.
func (tl *Timeline) findDump(sum *Summary) (int, bool) {
	return slices.BinarySearchFunc(tl.dumps, sum,
		func(d *dump, sum *Summary) int { return OldestFirst(d.Summary, sum) })
}

// indexBatch is how many objects are taken from a listing at a time.
const indexBatch = 1024

// readIndexes calls fn for the entries of objects, one call at a time.
func (tl *Timeline) readIndexes(ctx context.Context, list places, fn func(*container.Entry)) {
	for batch := range env.Batches(list, indexBatch) {
		if ctx.Err() != nil {
			return
		}
		tl.readIndexBatch(ctx, batch, fn)
	}
}

func (tl *Timeline) readIndexBatch(ctx context.Context, list []destination.Place, fn func(*container.Entry)) {
	lock := env.NewLock(1)
	env.Parallel(list, func(_ int, at destination.Place) {
		release := lock.Acquire()
		o := tl.info(at)
		isSkipped := tl.failed.Has(placeKey(at)) || ctx.Err() != nil || tl.Err() != nil
		release()
		if isSkipped {
			return
		}
		err := tl.stores[at.Destination].ReadIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
			defer lock.Acquire()()
			if tl.hasGeneration(fsid) {
				fn(tl.dated(unalias(e), at))
			} else {
				tl.hasForeign = true
			}
			return nil
		})
		if err != nil && ctx.Err() == nil {
			defer lock.Acquire()()
			tl.failObject(at, err)
		}
	})
}

// failObject reports an object whose index cannot be read, unless a repack has deleted it.
func (tl *Timeline) failObject(at destination.Place, err error) {
	if errors.Is(err, destination.ErrKeyGivenUp) && tl.branch.hasRegisters() { // it must not fail each undelete
		tl.failed.Put(placeKey(at), "")
		tl.env.Rare.Warn("given up", "objects whose key is lost are not searched", "err", err)
	} else if !tl.failsFor(err) && !errors.Is(err, unix.ENOENT) {
		tl.failed.Put(placeKey(at), "")
		tl.env.Fail(tl.report, "cannot read the index of an object: files that only it has are left out",
			at.Destination+": "+destination.ObjectKey(at.Object), err)
	}
}

// collect calls fn for the entries of a dump that keep accepts, from the first store that has it
// whole, and reports whether there is one. keep may also see entries of a damaged one.
func (tl *Timeline) collect(
	ctx context.Context, d *dump, keep func(*container.Entry) bool, fn func(*container.Entry),
) bool {
	list := tl.Space.NewMap()
	defer list.Clear()
	for ; len(d.from) > 0; d.from = d.from[1:] {
		list.Clear()
		skipped, n := make(map[format.Ino]error), uint64(0)
		err := readDump(ctx, d.from[0], d.Summary, nil, func(e *container.Entry, err error) error {
			if n++; err != nil {
				skipped[e.Ino] = err
			} else if keep(e) {
				list.Put(spill.Key(n), tl.pack(record{Entry: withMtimes(e)}))
			}
			return tl.Err()
		})
		if ctx.Err() != nil || tl.Err() != nil {
			break
		}
		if err != nil {
			tl.noteDamage(d.ID, err)
			continue
		}
		for _, ino := range slices.Sorted(maps.Keys(skipped)) {
			if !d.skipped[ino] {
				d.skipped[ino] = true
				tl.env.Fail(tl.report, "cannot read an entry of a dump: an older one is used if there is any",
					fmt.Sprintf("inode %d in dump %s", ino, d.ID), skipped[ino])
			}
		}
		for e := range tl.entriesOf(list) {
			if ctx.Err() != nil {
				return false
			}
			fn(e)
		}
		return true
	}
	return false
}
