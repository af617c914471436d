// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/format"
)

const (
	roundMemory = 32 << 20 // a round keeps so many bytes of names, xattrs and maps

	// MemberBytes is about what a file takes in an object beside its data: headers, padding and
	// its entry.
	MemberBytes = 2560
)

// item is an inode on its way into an object.
type item struct {
	*inode.File
	withData    bool
	isOverdue   bool                // a mixed copy is better than none
	anyVersion  bool                // the file may change while it is read
	input       *container.Copy     // the copy or origin that is read; nil for the online data
	layout      container.Map       // the ranges that have data
	isSparse    bool                // the object gets only the ranges of layout
	segmentSize int64               // 0 unless its data is cut
	isReadBack  bool                // all its segments are verified
	isLinked    bool                // its names are hard links to an earlier object, see tree.go
	keep        time.Duration       // the keep_deleted of its rule
	online      *inode.OnlineReader // reads ahead for the large files of its object; may be nil
	data        []byte              // the contents of the file, if they were read ahead
	copy        *container.Copy     // the new copy in the object
	err         error               // why it is left out; ESTALE: the file has changed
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

// round is the work of one destination on as many inodes as fit in memory. [round.gather] plans the
// work, and [round.run] does it.
type round struct {
	*Copier
	destinations *destination.Set
	purpose      purpose
	to           string // the name of the destination
	limits       limits
	report       *env.Report
	// awaitsFull postpones the items that do not fill an object, so that later files can join them.
	awaitsFull bool
	began      time.Time
	startNext  func() // see [roundFunc]; nil if no work is left for another round

	files  []*inode.File // the files whose states are recorded at the end
	items  []*item
	checks []inode.Check // the copies that exist, and only have to be verified
	later  agenda
	again  []*item // the failed items that another try may help at once

	bytes    int64    // the sum of the shares of the items
	memory   int      // about how many bytes the files and items take
	segments env.Lock // limits how many segments are transferred at once
	writing  env.Lock // limits how many objects are written at once
}

func (c *Copier) newRound(p purpose, to string, report *env.Report) *round {
	l := c.limitsFor(to)
	r := &round{
		Copier: c, destinations: c.destinations, purpose: p, to: to, report: report, limits: l, later: agenda{},
		segments: env.NewLock(l.width), writing: env.NewLock(l.width), began: c.env.Now(),
	}
	if l.readsBeside() { // a second round must not double what is written at once
		r.segments = c.sharedLock("segments", to, l.width)
		r.writing = c.sharedLock("objects", to, l.width)
	}
	return r
}

// postpone asks for another look at an inode after a pause.
func (r *round) postpone(pause time.Duration, ino format.Ino) {
	r.purpose.postpone(r, r.env.Now().Add(pause), ino)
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
		if r.bytes >= int64(r.limits.objects)*r.limits.size || r.memory > r.limits.memory ||
			len(r.files) >= r.limits.batch() || ctx.Err() != nil {
			n, _ := slices.BinarySearch(inos, f.Ino+1)
			return inos[n:]
		}
	}
	return nil
}

// plan adds the work that a file needs to the round.
func (r *round) plan(ctx context.Context, from *destination.Fetcher, f *inode.File) {
	action, until := r.purpose.plan(r, f)
	if action == passOver {
		return
	}
	r.files = append(r.files, f)
	r.memory += f.Weight()
	switch action {
	case awaitAge:
		r.purpose.postpone(r, until, f.Ino)
	case verifyCopy:
		r.checks = append(r.checks, inode.Check{File: f, Copy: f.CopyAt(r.to)})
	case writeEntry, writeData, addDigest:
		r.addItem(ctx, from, f, action)
	}
}

// addItem gives a file a place in an object of the round.
func (r *round) addItem(ctx context.Context, from *destination.Fetcher, f *inode.File, action action) {
	it := &item{File: f, withData: action == writeData || action == writeEntry && needsAnchor(f, r.to)}
	it.keep = r.dir.Policy().KeepDeleted(f.Rule)
	it.isLinked = !it.withData && f.HasData() && hasAnchor(f, r.to)
	if it.withData {
		it.err = r.planData(ctx, from, it)
	}
	if it.err != nil {
		r.purpose.failed(r, it)
		return
	}
	r.items = append(r.items, it)
	r.bytes += r.shareOf(it)
	r.memory += 16 * len(it.layout)
}

// shareOf returns how many of the round's bytes an item takes. A large file is only one object, so
// others are copied beside it. Segments and the objects in a spool are side by side anyway.
func (r *round) shareOf(it *item) int64 {
	if it.segmentSize > 0 || r.destinations.Traits(r.to).Writers > 0 {
		return it.weight()
	}
	return min(it.weight(), r.limits.size)
}

// planData decides where the data of an item is read, and how it is stored.
func (r *round) planData(ctx context.Context, from *destination.Fetcher, it *item) error {
	if err := r.inodes.RejectDissent(it.File); err != nil {
		return err
	}
	if err := r.chooseInput(ctx, from, it); err != nil {
		return err
	}
	it.isSparse = it.Size-it.layout.Bytes() >= inode.MinHoles
	return r.chooseSegments(it)
}

// chooseInput chooses among the online data, the origin and the copies of an item, and finds the
// ranges that have data there.
func (r *round) chooseInput(ctx context.Context, from *destination.Fetcher, it *item) (err error) {
	how := r.purpose.reading()
	if it.Offline == 0 && !it.Differs() {
		it.isOverdue = how.isOverdue || r.env.Since(latestCopy(it.File, r.to)) >= 0
		return r.planOnline(ctx, it)
	}
	needsProbe := false
	if origin := it.Origin(); origin != nil && how.prefersOrigin {
		it.input = origin
		// A large file is streamed, so its failure would have the whole object written again. The
		// question for its layout shows beforehand whether it is cold or has changed.
		needsProbe = it.Size > inode.SmallFile
	} else {
		list := r.inputs(it.File)
		if len(list) == 0 || list[0].Damaged {
			return inode.ErrNoCopy
		}
		it.input = list[0]
	}
	it.layout = container.Whole(it.Size)
	if needsProbe || it.input.IsSparse() {
		it.layout, err = from.Layout(ctx, it.input)
		it.layout = inode.PaddedMap(it.layout, it.Size)
	}
	return err
}

// inputs returns the copies that can give the data of a file. A repack that may not fetch starts
// with the copy that it replaces, since the first one of the rule may be cold.
func (r *round) inputs(f *inode.File) []*container.Copy {
	list := r.inodes.CopiesToTry(f)
	if i := slices.Index(list, f.CopyAt(r.to)); i > 0 && !r.destinations.MayFetch() && !list[i].Damaged {
		list[0], list[i] = list[i], list[0]
	}
	return list
}

// run verifies the copies and writes the objects that the round has planned, and then records the
// states of the files.
func (r *round) run(ctx context.Context) error {
	// If the data comes from a busy destination, giving up would waste all that was copied.
	r.destinations = r.destinations.Patient()
	r.verify(ctx)
	r.addDigests(ctx)
	batches := r.split()
	errs := make([]error, len(batches))
	if r.purpose.reading().inOrder {
		for i, items := range batches {
			errs[i] = r.write(ctx, items, func() {})
		}
	} else {
		var begun atomic.Int64
		onBegun := func() {
			isLast := int(begun.Add(1)) == len(batches)
			if isLast && r.startNext != nil && r.limits.readsBeside() {
				r.startNext()
			}
		}
		env.SideBySide(r.limits.atOnce, batches, func(i int, items []*item) { errs[i] = r.write(ctx, items, onBegun) })
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for i, items := range batches {
		for _, it := range items {
			if errs[i] != nil {
				r.postpone(r.destinations.Get(r.to).Writes.Pause(), it.Ino)
			} else if it.err != nil {
				r.purpose.failed(r, it)
			}
		}
	}
	r.settle(r.files, r.report)
	return r.purpose.finish(r, cmp.Or(errs...))
}

// split sorts the items and divides them into objects. Each kind has objects of its own, and a
// large item has an object to itself.
func (r *round) split() (batches [][]*item) {
	slices.SortFunc(r.items, inReadingOrder)
	for _, kind := range r.kinds() {
		var last []*item
		size := int64(0)
		for _, it := range r.items {
			switch {
			case it.kind() != kind:
			case it.weight() >= r.limits.size || it.segmentSize > 0:
				// The small files before this one must not be read after it.
				if r.purpose.reading().inOrder && last != nil {
					batches = append(batches, last)
					last = nil
					size = 0
				}
				batches = append(batches, []*item{it})
			default:
				last = append(last, it)
				size += it.weight()
				if size >= r.limits.size || len(last) >= r.limits.files {
					batches = append(batches, last)
					last = nil
					size = 0
				}
			}
		}
		if !r.awaitsFull && last != nil {
			batches = append(batches, last)
			continue
		}
		for _, it := range last {
			r.purpose.postpone(r, r.began, it.Ino)
		}
	}
	return batches
}

// itemKind is what the files of an object have in common. An object stays for the longest
// keep_deleted of its files, so it has only one.
type itemKind struct {
	isSparse, isLinked bool
	keep               time.Duration
}

func (it *item) kind() itemKind { return itemKind{it.isSparse, it.isLinked, it.keep} }

func (r *round) kinds() (list []itemKind) {
	for _, form := range []itemKind{{}, {isSparse: true}, {isLinked: true}} {
		for _, it := range r.items {
			form.keep = it.keep
			if it.kind() == form && !slices.Contains(list, form) {
				list = append(list, form)
			}
		}
	}
	return list
}

// inReadingOrder sorts by path, but imported files as their data lies in the source or in a copy.
// The order of their paths could have each byte read many times.
func inReadingOrder(x, y *item) int {
	from := func(it *item) *container.Copy {
		if it.input != nil && it.IsImported() {
			return it.input
		}
		return &noCopy
	}
	return cmp.Or(destination.Compare(from(x), from(y)), cmp.Compare(x.Path(), y.Path()))
}

var noCopy container.Copy

// write makes one object, unless the destination has just failed. It calls onBegun when it is the
// object's turn.
func (r *round) write(ctx context.Context, items []*item, onBegun func()) error {
	written := sync.OnceFunc(r.writing.Acquire())
	defer written()
	onBegun()
	health := &r.destinations.Get(r.to).Writes
	err := health.Err()
	if health.Pause() == 0 || err == nil {
		err = r.pack(ctx, items, written)
		if ctx.Err() == nil { // a pause says nothing about the destination
			health.Note(err)
		}
	}
	if err != nil && ctx.Err() == nil {
		r.purpose.writeFailed(r, err)
	}
	return err
}

// handleDataFault deals with an item whose data has changed, is damaged or is lost. It returns
// false for any other failure.
func (r *round) handleDataFault(it *item) bool {
	switch {
	case it.err == inode.ErrDiffers: // the next try takes the data from a copy
		err := r.inodes.MarkDiffers(it.File, true)
		if err == nil {
			err = it.DamageError()
		}
		if err != unix.ESTALE { // the next try sees what has overtaken this finding
			r.env.Fail(r.report, "a file is damaged", it.Path(), err)
		}
		r.again = append(r.again, it)
	case destination.IsLost(it.err):
		if it.input != nil {
			r.inodes.MarkDamaged(it.File, it.input, it.err)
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
	case it.err == inode.ErrNoCopy && it.IsForeign():
		r.env.Fail(r.report, "an offline file has no copy in this archive", it.Path(), inode.ErrForeign)
	case it.err == inode.ErrNoCopy:
		r.env.Fail(r.report,
			"the data of a file is lost: put its object back and run 'scoutfs archive verify', or remove the file",
			it.Path(), it.err)
	default:
		return false
	}
	return true
}

// retryLater reports the failure of an item, and postpones the item.
func (r *round) retryLater(it *item) {
	r.postpone(retryFile, it.Ino)
	r.env.Fail(r.report, "cannot copy a file: it is tried again later", it.Path(), it.err)
}
