// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

const (
	roundObjects = 4        // a round takes data for so many objects, and leaves the rest to other agents
	roundMemory  = 32 << 20 // and so many bytes of names, xattrs and maps

	// MemberBytes is about what a file takes in an object beside its data: headers, padding and
	// its entry.
	MemberBytes = 2560

	// maxStoredHoles is how many bytes of holes are stored as zeros for the sake of an old agent.
	maxStoredHoles = 64 << 30
)

// item is an inode on its way into an object.
type item struct {
	*inode.File
	withData    bool
	anyVersion  bool            // the file may change while it is read
	source      *container.Copy // of the data; nil: the file itself
	layout      layout.Map      // the ranges that have data
	isSparse    bool            // the object gets only these
	segmentSize int64           // 0 unless its data is cut
	isReadBack  bool            // all its segments are verified
	isLinked    bool            // its names are hard links to an earlier object, see tree.go
	data        []byte          // of the ranges, if they were read ahead
	copy        *container.Copy // that the object has
	err         error           // why it is left out; ESTALE: the file has changed
}

// weight is about how many bytes the item takes in an object.
func (it *item) weight() int64 {
	switch {
	case it.isSparse:
		return min(it.layout.Bytes(), 1<<50) + MemberBytes
	case it.withData:
		return min(it.Size, 1<<50) + MemberBytes
	}
	return 512
}

// round is the work of one destination on as many inodes as fit in memory.
type round struct {
	*Copier
	to      string
	limits  limits
	report  *env.Report
	flush   bool                   // write objects that are not full, too
	anyAge  bool                   // and report each file that gets no copy
	isRetry bool                   // of files that have changed while they were read
	rewrite func(*inode.File) bool // if set, these files get a new copy and no others do
	isOnce  bool                   // no agent repeats this rewrite, so a cold source is a failure
	drain   *drainPass             // nil unless it makes first copies of imported files

	files  []*inode.File
	items  []*item
	checks []inode.Check
	later  agenda
	again  []*item // another try may help them at once

	bytes       int64 // of items
	memory      int
	hasOldAgent *bool    // nil until it matters
	streams     env.Lock // of segments
}

func (c *Copier) newRound(to string, report *env.Report) *round {
	return &round{Copier: c, to: to, report: report, limits: c.limitsFor(to), later: agenda{},
		streams: env.NewLock(segmentStreams)}
}

func (r *round) postpone(pause time.Duration, ino format.Ino) {
	if r.drain == nil {
		r.later.postpone(r.dir.Policy(), r.to, r.env.Now().Add(pause), ino)
	}
}

// gather plans the work for as many inodes as a round has room for, and returns the others. The
// inodes are sorted.
func (r *round) gather(ctx context.Context, inos []format.Ino) (rest []format.Ino) {
	slices.Sort(inos)
	from := r.destinations.Hasty().NewFetcher()
	defer from.Close()
	for f, err := range r.inodes.Each(inos, inode.Whole) {
		if err != nil {
			r.inodes.Report(r.report, f.Ino, err)
			r.postpone(retryFile, f.Ino)
		} else {
			r.plan(ctx, from, f)
		}
		if r.bytes >= roundObjects*r.limits.size || r.memory > r.limits.memory ||
			len(r.files) >= r.limits.batch() || ctx.Err() != nil {
			n, _ := slices.BinarySearch(inos, f.Ino+1)
			return inos[n:]
		}
	}
	return nil
}

func (r *round) plan(ctx context.Context, from *destination.Fetcher, f *inode.File) {
	wanted := WantedCopies(r.dir.Policy(), f)
	action, until := noAction, time.Time{}
	if r.rewrite != nil {
		if !r.rewrite(f) {
			return
		}
		action = writeData
	} else if i := slices.IndexFunc(wanted, func(c policy.Copy) bool { return c.To == r.to }); i >= 0 {
		action, until = actionFor(r.env, f, wanted[i], r.anyAge)
	}
	r.files, r.memory = append(r.files, f), r.memory+f.Weight()
	switch action {
	case awaitAge:
		r.later.postpone(r.dir.Policy(), r.to, until, f.Ino)
	case verifyCopy:
		r.checks = append(r.checks, inode.Check{File: f, Copy: f.CopyAt(r.to)})
	case writeEntry, writeData, addDigest:
		it := &item{File: f, withData: action == writeData || action == writeEntry && needsAnchor(f, r.to)}
		it.isLinked = !it.withData && f.HasData() && hasAnchor(f, r.to)
		if it.withData {
			if it.err = r.chooseSource(ctx, from, it); it.err == nil {
				it.err = r.chooseSegments(it)
			}
		}
		if it.err != nil {
			r.failed(it)
			return
		}
		r.items, r.bytes, r.memory = append(r.items, it), r.bytes+it.weight(), r.memory+16*len(it.layout)
	}
}

// chooseSource finds where the data of an item is, and how to store it.
func (r *round) chooseSource(ctx context.Context, from *destination.Fetcher, it *item) (err error) {
	if err := r.inodes.RejectDissent(it.File); err != nil {
		return err
	}
	if it.Offline == 0 && !it.Differs() {
		latest, ok := latestCopy(it.File, r.to)
		it.anyVersion = ok && (r.anyAge && r.isRetry || r.env.Since(latest) >= 0)
		it.layout, err = r.inodes.Layout(it.File)
	} else if origin := it.Origin(); origin != nil && r.drain != nil {
		it.source = origin
		it.layout = layout.Whole(it.Size)
		if origin.IsSparse() || it.Size > smallFile { // its failure would have the object written again
			it.layout, err = from.Layout(ctx, origin)
			it.layout = inode.PaddedMap(it.layout, it.Size)
		}
	} else if list := r.sources(it.File); len(list) == 0 || list[0].Damaged {
		return inode.ErrNoCopy
	} else if it.source, it.layout = list[0], layout.Whole(it.Size); it.source.IsSparse() {
		it.layout, err = from.Layout(ctx, it.source)
		it.layout = inode.PaddedMap(it.layout, it.Size)
	}
	holes := it.Size - it.layout.Bytes()
	if err != nil || holes < inode.MinHoles {
		return err
	}
	isOld, err := r.isBesideOldAgent()
	it.isSparse = !isOld || holes > maxStoredHoles
	return err
}

// sources returns the copies that can give the data of a file. A repack that may not fetch starts
// with the copy that it replaces, since the first one of the rule may be cold.
func (r *round) sources(f *inode.File) []*container.Copy {
	list := r.inodes.Sources(f)
	if i := slices.Index(list, f.CopyAt(r.to)); i > 0 && !r.destinations.MayFetch() && !list[i].Damaged {
		list[0], list[i] = list[i], list[0]
	}
	return list
}

func (r *round) isBesideOldAgent() (bool, error) {
	if r.hasOldAgent == nil {
		has, err := r.worker.HasOldAgent()
		if err != nil {
			return false, err
		}
		r.hasOldAgent = &has
	}
	return *r.hasOldAgent, nil
}

func (r *round) run(ctx context.Context) error {
	r.askForReadBack(ctx)
	r.inodes.Verify(ctx, r.destinations, r.checks, nil, func(c inode.Check, err error) {
		if errors.Is(err, objects.ErrCold) {
			r.postpone(retryFile, c.File.Ino)
		} else if err != nil {
			r.failed(&item{File: c.File, err: err})
		}
	})
	r.addDigests(ctx)
	batches := r.split()
	errs := make([]error, len(batches))
	if r.drain.isOrdered() {
		for i, items := range batches {
			errs[i] = r.write(ctx, items)
		}
	} else {
		env.Parallel(batches, func(i int, items []*item) { errs[i] = r.write(ctx, items) })
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for i, items := range batches {
		for _, it := range items {
			if errs[i] != nil {
				r.postpone(r.destinations.Get(r.to).Writes.Pause(), it.Ino)
			} else if it.err != nil {
				r.failed(it)
			}
		}
	}
	r.settle(r.files, r.report)
	if r.rewrite != nil { // the next repack tries again
		return env.First(errs...)
	}
	return r.later.publish(r.worker)
}

// split sorts the items and divides them into objects. It postpones those that fill none,
// unless the round flushes.
func (r *round) split() (batches [][]*item) {
	slices.SortFunc(r.items, inReadingOrder)
	for _, kind := range []struct{ isSparse, isLinked bool }{{}, {isSparse: true}, {isLinked: true}} {
		var last []*item
		size := int64(0)
		for _, it := range r.items {
			switch {
			case it.isSparse != kind.isSparse || it.isLinked != kind.isLinked:
			case it.weight() >= r.limits.size || it.segmentSize > 0:
				if r.drain.isOrdered() && last != nil {
					batches = append(batches, last)
					last = nil
					size = 0
				}
				batches = append(batches, []*item{it})
			default:
				if last, size = append(last, it), size+it.weight(); size >= r.limits.size ||
					len(last) >= r.limits.files {
					batches, last, size = append(batches, last), nil, 0
				}
			}
		}
		if r.flush && last != nil {
			batches, last = append(batches, last), nil
		}
		for _, it := range last {
			r.postpone(0, it.Ino)
		}
	}
	return batches
}

// inReadingOrder sorts by path, but imported files as their data lies in the source or in a copy.
// The order of their paths could have each byte read many times.
func inReadingOrder(x, y *item) int {
	from := func(it *item) *container.Copy {
		if it.source != nil && it.IsImported() {
			return it.source
		}
		return &noCopy
	}
	return cmp.Or(destination.Compare(from(x), from(y)), cmp.Compare(x.Path(), y.Path()))
}

var noCopy container.Copy

// write makes one object, unless the destination has just failed.
func (r *round) write(ctx context.Context, items []*item) error {
	health := &r.destinations.Get(r.to).Writes
	err := health.Err()
	if health.Pause() == 0 || err == nil {
		err = r.pack(ctx, items)
		health.Note(err)
	}
	if err != nil && ctx.Err() == nil && r.rewrite == nil {
		r.env.Fail(r.report, "cannot write an object: its files stay pending until the destination works", r.to, err)
	}
	return err
}

// failed decides what becomes of an item that has got no copy.
func (r *round) failed(it *item) {
	switch {
	case r.drain != nil && it.source != nil:
		r.drain.failed(it)
	case it.err == inode.ErrDiffers: // the next try takes the data from a copy
		r.env.Fail(r.report, "a file is damaged", it.Path(), env.First(r.inodes.MarkDiffers(it.File, true), it.err))
		r.again = append(r.again, it)
	case destination.IsLost(it.err):
		if it.source != nil {
			r.inodes.MarkDamaged(it.File, it.source, it.err)
		}
		r.again = append(r.again, it)
	case it.err == unix.ESTALE:
		r.again = append(r.again, it)
	case it.err == errRestart:
		r.postpone(0, it.Ino)
		r.again = append(r.again, it)
	case it.err == inode.ErrNoCopy && it.Differs():
		r.env.Fail(r.report,
			"a file differs from its copies, and none of these is good: put an object back, or write the file again",
			it.Path(), inode.ErrDiffers)
	case it.err == inode.ErrNoCopy:
		r.env.Fail(r.report,
			"the data of a file is lost: put its object back and run 'scoutfs archive verify', or remove the file",
			it.Path(), it.err)
	case r.isOnce && errors.Is(it.err, objects.ErrCold):
		r.env.Fail(r.report, "a file cannot move before the store has fetched its object", it.Path(), it.err)
	default:
		r.postpone(retryFile, it.Ino)
		if r.anyAge || !errors.Is(it.err, objects.ErrCold) {
			r.env.Fail(r.report, "cannot copy a file: it is tried again later", it.Path(), it.err)
		}
	}
}
