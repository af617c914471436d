// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

const (
	examineBatch = 256
	roundObjects = 4                // a round takes data for so many objects, and leaves the rest to other agents
	roundMemory  = 32 << 20         // and so many bytes of names and xattrs
	retryFile    = 10 * time.Minute // after the failure of a file, or while its object is cold
)

// cursor is how far the index has been put into the queue.
type cursor struct {
	Seq    uint64
	Ino    format.Ino
	MaxIno format.Ino // no file with a greater number has a copy
	Policy uint64     // checksum of its text: another one needs all files again
}

// scan queues the inodes that have changed.
func (a *Archive) scan(ctx context.Context) error {
	var c cursor
	s, err := a.m.statfs()
	if err = cmp.Or(err, readNote(a.path(), "cursor", &c)); err != nil {
		return err
	}
	if sum := xxhash.Sum64String(a.policy.Load().Text); c.Policy != sum {
		c = cursor{MaxIno: c.MaxIno, Policy: sum}
	}
	for c.Seq <= s.CommittedSeq && ctx.Err() == nil {
		list, err := a.m.changed(format.IocWalkEntry{Major: c.Seq, Ino: c.Ino}, s.CommittedSeq, max(a.policy.Load().Objects.Files, examineBatch))
		if err != nil {
			return wrap(err, "read the index")
		}
		c.Seq, c.Ino = s.CommittedSeq+1, 0
		var inos []format.Ino
		for _, e := range list {
			inos, c.Seq, c.Ino, c.MaxIno = append(inos, e.Ino), e.Major, e.Ino+1, max(c.MaxIno, e.Ino)
		}
		if err := a.enqueue(copyJob, changedGroup, time.Now(), inos); err != nil {
			return err
		}
		if err := writeNote(a.path(), "cursor", &c); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// round is the work on some copy jobs.
type round struct {
	*Archive
	report   *Report
	group    string // of jobs for inodes that there is no room for
	flush    bool   // write objects that are not full, too
	anyAge   bool
	files    []*file
	items    map[string][]*item // by destination
	checks   []check
	later    map[int64][]format.Ino // by second
	bytes    map[string]int64       // of items
	metadata int                    // bytes that files take
}

// copySome does some of the wanted copy jobs, and reports whether there were any.
func (a *Archive) copySome(ctx context.Context, r round, wanted func(*job) bool) (bool, error) {
	r.Archive, r.items, r.later, r.bytes = a, map[string][]*item{}, map[int64][]format.Ino{}, map[string]int64{}
	limits := a.policy.Load().Objects
	return a.work(copyJob, limits.Files, wanted, func(jobs []*job, inos []format.Ino) error {
		r.flush = r.flush || limits.Wait.Duration == 0 || slices.ContainsFunc(jobs, func(j *job) bool { return j.group == dueGroup })
		if len(inos) >= limits.Files { // some need no work, so waiting would not fill an object either
			r.flush = true
		}
		rest := r.gather(ctx, inos)
		if err := a.enqueue(copyJob, cmp.Or(r.group, dueGroup), jobs[0].due, rest); err != nil {
			return err
		}
		return r.run(ctx)
	})
}

// gather plans the work for as many inodes as a round has room for, and returns the others.
func (r *round) gather(ctx context.Context, inos []format.Ino) (rest []format.Ino) {
	limits := r.policy.Load().Objects
	isFull := func() bool {
		for _, n := range r.bytes {
			if n >= roundObjects*limits.Size.Bytes {
				return true
			}
		}
		return r.metadata > roundMemory || len(r.files) >= max(limits.Files, examineBatch) || ctx.Err() != nil
	}
	for len(inos) > 0 && !isFull() {
		n := min(len(inos), examineBatch)
		files, failed := r.examineAll(inos[:n], r.report)
		inos = inos[n:]
		r.postpone(time.Now().Add(retryFile), failed...)
		for _, f := range files {
			if isFull() {
				rest = append(rest, f.Ino)
			} else {
				r.plan(f)
			}
		}
	}
	return append(rest, inos...)
}

// postpone queues inodes for the first multiple of the policy's wait after a time, so that they share objects.
func (r *round) postpone(until time.Time, inos ...format.Ino) {
	wait := max(r.policy.Load().Objects.Wait.Duration, time.Second)
	at := until.Truncate(wait).Add(wait).Unix()
	r.later[at] = append(r.later[at], inos...)
}

// action is what a destination needs of an inode.
type action int

const (
	noAction action = iota
	writeEntry
	writeData
	verifyCopy
	awaitAge
)

func (a *Archive) actionFor(f *file, want policy.Copy) action {
	c := f.copyAt(want.To)
	switch {
	case !f.HasData():
		return writeEntry
	case c == nil && want.Age.Duration > 0 && time.Since(f.changed()) < want.Age.Duration:
		return awaitAge
	case c == nil || c.Damaged:
		return writeData
	case c.Verified == 0:
		return verifyCopy
	case c.Metadata != metadataSum(a.m.fsid, &f.Entry):
		return writeEntry
	}
	return noAction
}

// wantedCopies returns the destinations of an inode. Each one gets all directories.
func (a *Archive) wantedCopies(f *file) (list []policy.Copy) {
	if f.Type() == unix.S_IFDIR {
		for name := range a.policy.Load().Destinations {
			list = append(list, policy.Copy{To: name})
		}
	} else if f.rule != nil {
		list = f.rule.Copies
	}
	return list
}

func (r *round) plan(f *file) {
	busy := false
	for _, want := range r.wantedCopies(f) {
		if r.anyAge {
			want.Age.Duration = 0
		}
		action := r.actionFor(f, want)
		busy = busy || action != noAction
		switch action {
		case awaitAge:
			r.postpone(f.changed().Add(want.Age.Duration), f.Ino)
		case verifyCopy:
			r.checks = append(r.checks, check{f, f.copyAt(want.To)})
		case writeEntry, writeData:
			it := &item{file: f, withData: action == writeData}
			r.items[want.To], r.bytes[want.To] = append(r.items[want.To], it), r.bytes[want.To]+it.weight()
		}
	}
	if !busy {
		r.updateAll([]*file{f})
		return
	}
	r.files = append(r.files, f)
	r.metadata += len(f.Path()) * len(f.Links)
	for _, x := range f.Xattrs {
		r.metadata += len(x.Name) + len(x.Value)
	}
}

func (r *round) updateAll(files []*file) {
	parallel(files, func(_ int, f *file) {
		if err := r.updateMarks(f); err != nil {
			r.fail(r.report, "cannot record the state of a file: the next dump tries again", f.Path(), err)
		}
	})
}

func (r *round) run(ctx context.Context) error {
	r.verifyAll(ctx, r.checks, io.Discard, func(c check, err error) {
		if err != nil {
			r.postpone(time.Now().Add(retryFile), c.Ino)
		}
	})
	// One destination after the other, so that the index of the next one has the copies of the last one too.
	for _, name := range slices.Sorted(maps.Keys(r.items)) {
		full, last := r.split(r.items[name])
		if r.flush && last != nil {
			full, last = append(full, last), nil
		}
		for _, it := range last {
			r.postpone(time.Now(), it.Ino)
		}
		errs := make([]error, len(full))
		parallel(full, func(i int, items []*item) { errs[i] = r.write(ctx, name, items) })
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for i, items := range full {
			r.postponeFailed(name, items, errs[i])
		}
	}
	r.updateAll(r.files)
	for at, inos := range r.later {
		slices.Sort(inos)
		if err := r.enqueue(copyJob, dueGroup, time.Unix(at, 0), slices.Compact(inos)); err != nil {
			return err
		}
	}
	return nil
}

// write makes one object, unless the destination has just failed.
func (r *round) write(ctx context.Context, name string, items []*item) error {
	d := r.destination(name)
	retry, err := d.health()
	if time.Now().After(retry) {
		r.chooseSources(items)
		err = r.pack(ctx, name, items, r.report)
		d.note(err)
	}
	if err != nil && ctx.Err() == nil {
		r.fail(r.report, "cannot write an object: its files stay pending until the destination works", name, err)
	}
	return err
}

// chooseSources lets released files be copied from another copy.
func (a *Archive) chooseSources(items []*item) {
	for _, it := range items {
		if !it.withData || it.offline == 0 {
			continue
		}
		if list := a.sources(it.file); len(list) > 0 && !list[0].Damaged {
			it.source = list[0]
		} else {
			it.err = errNoCopy
		}
	}
}

func (r *round) postponeFailed(name string, items []*item, err error) {
	retry, _ := r.destination(name).health()
	for _, it := range items {
		switch {
		case err != nil:
			r.postpone(retry.Add(minBackoff), it.Ino)
		case ignore(it.err, unix.ESTALE) == nil: // a file that has changed comes again through the index
		case it.err == errNoCopy:
			r.fail(r.report, "the data of a file is lost: put its object back and run 'scoutfs archive verify', or remove the file", it.Path(), it.err)
		default:
			r.postpone(time.Now().Add(retryFile), it.Ino)
			if !errors.Is(it.err, objects.ErrCold) {
				r.fail(r.report, "cannot copy a file: it is tried again later", it.Path(), it.err)
			}
		}
	}
}

// check is a copy to be verified.
type check struct {
	*file
	copy *container.Copy
}

// verifyAll reads copies into w, object by object, and records what it finds.
func (a *Archive) verifyAll(ctx context.Context, list []check, w io.Writer, done func(check, error)) {
	slices.SortFunc(list, func(x, y check) int { return compareCopies(x.copy, y.copy) })
	from := a.newFetcher(ctx)
	defer from.close()
	from.gaps = w // they count for the rate
	for _, c := range list {
		from.announce(c.copy)
	}
	for _, c := range list {
		err := from.readFile(w, c.file, c.copy)
		from.countVerification(c.copy.Destination, err)
		if err == nil {
			err = a.markVerified(c.file, c.copy)
		}
		if ctx.Err() != nil {
			return
		}
		done(c, err)
	}
}
