// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// moveBatch is how many inodes a repack collects before it moves their copies.
const moveBatch = 1 << 18

// askBatch is how many objects are taken from a list for parallel requests.
const askBatch = 1024

// repacker is the repack of one destination.
type repacker struct {
	*Tasks
	*target
	now      *survey
	isStored bool // the destination has the survey as a dump
	options  Options
	isDry    bool // this is a dry run, which must record nothing
	isStill  func() error
	claims   *claims
	report   *env.Report
	space    *spill.Space // holds the lists of this destination alone
	deleted  *spill.Map   // the objects that this repack has deleted
	held     *spill.Map   // the unused objects that a hold keeps
	current  *spill.Map   // see [repacker.findCurrent]

	hasChanged bool // it has deleted an object, or moved a file
}

// repack deletes the dumps and objects that are not needed any more, and copies the files of
// objects that are more than half empty into new ones. These objects go in a later run, when no
// dump refers to them. The report has the files that were moved, and the objects that were deleted
// with their bytes.
func (m *Tasks) repack(ctx context.Context, o Options, isStill func() error, r *env.Report) error {
	inEach := func(step func(p *repacker, dumpErr error) error) error {
		walked, err := m.dumpEach(ctx, m.dir.Policy().Names(), nil, r, func(t *target, d outcome) {
			space := spill.New(m.env.Spill).OrMemory()
			defer space.Close()
			p := &repacker{
				Tasks: m, target: t, now: d.survey, isStored: d.err == nil, options: o, isStill: isStill, report: r,
				space: space, deleted: space.NewMap(), held: space.NewMap(),
			}
			err := p.readClaims()
			if err == nil {
				err = step(p, d.err)
			}
			if err = env.First(err, p.listsErr()); err == nil {
				p.recountHoldings(ctx)
			} else if ctx.Err() == nil {
				m.env.Fail(r, "cannot repack a destination", t.name, err)
			}
		})
		m.env.Add(r, env.Report{Failed: walked.Failed, Error: walked.Error})
		return err
	}
	began := env.IDAt(m.env.Now())
	err := inEach(func(p *repacker, dumpErr error) error { return p.run(ctx, dumpErr) })
	if err != nil || !o.Purge {
		return err
	}
	return inEach(func(p *repacker, dumpErr error) error { return p.finishPurge(ctx, dumpErr, began) })
}

func (p *repacker) run(ctx context.Context, dumpErr error) error {
	if err := p.deleteUnneeded(ctx, dumpErr); err != nil {
		return err
	}
	if err := p.evacuate(ctx); err != nil {
		return err
	}
	return p.catchUpTree(ctx)
}

func (p *repacker) deleteUnneeded(ctx context.Context, dumpErr error) error {
	if p.now == nil || dumpErr != nil && !isFull(dumpErr) {
		return dumpErr
	}
	p.retainHistory(ctx)
	if err := p.forgetTombstones(ctx); err != nil {
		return err
	}
	if err := p.expire(ctx); err != nil {
		return err
	}
	if err := p.sweepSegments(ctx); err != nil {
		return err
	}
	if !p.isStored {
		err := p.makeRoom(ctx, dumpErr)
		if isFull(err) {
			return fmt.Errorf(
				"it is too full for a dump, and nothing more can go: add space, or lower keep_deleted: %w", err)
		}
		if err != nil {
			return err
		}
		if err := p.expire(ctx); err != nil {
			return err
		}
		if err := p.sweepSegments(ctx); err != nil {
			return err
		}
	}
	return p.deleteStrayIndexes(ctx)
}

// isHalfEmpty reports whether an object is in use, but more than half empty.
func isHalfEmpty(live, size int64) bool { return live > 0 && live < size/2-2*copier.MemberBytes }

// shouldMove reports whether the files of an object need new copies.
func (p *repacker) shouldMove(ctx context.Context, o objects.Info) (bool, error) {
	id := destination.ObjectID(o.Key)
	live, _ := p.now.live.bytesIn(p.name, id)
	if live == 0 || copier.IsTree(id) {
		return false, nil
	}
	if p.options.Rekey {
		if isOld, err := p.store.HasOldKey(ctx, o); isOld || err != nil {
			return isOld, err
		}
	}
	if !p.destinations.MayFetch() && p.costsToMove(o) {
		return false, nil
	}
	if p.options.Purge {
		// To move the neighbours of what a rule or a hold keeps would only take more space.
		if has, keep, err := p.hasOldData(ctx, o); has || err != nil {
			return has && keep <= p.claims.policy.KeepDeleted(nil), err
		}
	}
	size, err := p.plainSize(ctx, o)
	return err == nil && size != destination.UnknownSize && isHalfEmpty(live, size), err
}

// costsToMove reports whether an object or its successor is cold. A new cold object is billed for
// months, and has to be fetched if its upload is not trusted.
func (p *repacker) costsToMove(o objects.Info) bool {
	t := p.store.Traits()
	return o.Cold || t.WarmIndexes && !t.TrustsUploads
}

// plainSize reads a compressed object only if the volume has not recorded its size: an earlier
// release or an earlier volume has written it.
func (p *repacker) plainSize(ctx context.Context, o objects.Info) (int64, error) {
	id := destination.ObjectID(o.Key)
	record := p.audit.Recorded(id)
	if !p.store.Form().Compress || record.Plain > 0 {
		return cmp.Or(record.Plain, o.Size), nil
	}
	record.Listed = max(record.Listed, o.Size)
	o, err := p.store.Measure(ctx, o)
	if err != nil || o.Size == destination.UnknownSize || p.isDry {
		return o.Size, err
	}
	record.Plain = max(o.Size, 1) // the next dump notices if that is too little
	r, err := p.destinations.Register(p.name)
	if err != nil {
		return 0, err
	}
	return o.Size, r.Put(id, record)
}

// findMoves adds to moved those objects of a batch whose files need new copies.
func (p *repacker) findMoves(ctx context.Context, batch []objects.Info, moved destination.ObjectSet) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	moves := make([]bool, len(batch))
	env.Parallel(batch, func(i int, o objects.Info) {
		if ctx.Err() != nil {
			return
		}
		var err error
		switch moves[i], err = p.shouldMove(ctx, o); {
		case env.Is(err, unix.EIO, objects.ErrCold):
			p.env.Fail(p.report, "cannot tell whether the files of an object should move", p.name+": "+o.Key, err)
		case env.Ignore(err, unix.ENOENT) != nil:
			cancel(err)
		}
	})
	for i, o := range batch {
		if moves[i] {
			moved.Add(o)
		}
	}
	return context.Cause(ctx)
}

// objectsToMove returns the objects that are more than half empty, and those that the options add.
func (p *repacker) objectsToMove(ctx context.Context) (destination.ObjectSet, error) {
	moved := destination.NewObjectSet(p.space)
	if p.options.Purge {
		if err := p.findCurrent(ctx); err != nil {
			return moved, err
		}
		defer p.current.Clear()
	}
	for batch := range env.Batches(p.covered.All(), askBatch) {
		if err := p.findMoves(ctx, batch, moved); err != nil {
			return moved, err
		}
	}
	return moved, nil
}

// evacuate makes new copies for those in [repacker.objectsToMove].
func (p *repacker) evacuate(ctx context.Context) error {
	moved, err := p.objectsToMove(ctx)
	if err != nil || moved.IsEmpty() {
		return err
	}
	p.hasChanged = true
	byObject, n := make(map[string][]format.Ino), 0
	// The dump has reported the same failures, and a move examines each file again.
	err = EachInode(ctx, p.env, p.dir, p.inodes, func(f *inode.File) error {
		c := f.CopyAt(p.name)
		if c == nil || !moved.Has(c.Object) {
			return nil
		}
		if byObject[c.Object], n = append(byObject[c.Object], f.Ino), n+1; n < moveBatch {
			return nil
		}
		defer func() { byObject, n = make(map[string][]format.Ino), 0 }()
		return p.move(ctx, byObject)
	})
	if err != nil {
		return err
	}
	return p.move(ctx, byObject)
}

// move moves the files of several objects together. If the destination has no room for that, it
// moves those objects that fit, the emptiest first.
func (p *repacker) move(ctx context.Context, byObject map[string][]format.Ino) error {
	live := make(map[string]int64)
	for _, id := range slices.Sorted(maps.Keys(byObject)) {
		live[id], _ = p.now.live.bytesIn(p.name, id)
	}
	ids := slices.SortedFunc(maps.Keys(byObject), func(x, y string) int {
		return cmp.Or(cmp.Compare(live[x], live[y]), cmp.Compare(x, y))
	})
	rewrite := func(ids ...string) error {
		var inos []format.Ino
		isWanted := make(map[string]bool)
		for _, id := range ids {
			inos, isWanted[id] = append(inos, byObject[id]...), true
		}
		var moved env.Report
		err := p.copier.Rewrite(ctx, p.name, inos, func(f *inode.File) bool {
			c := f.CopyAt(p.name)
			return c != nil && isWanted[c.Object]
		}, p.destinations.MayFetch(), &moved)
		p.env.Add(p.report, env.Report{Files: moved.Files, Failed: moved.Failed, Error: moved.Error})
		if isFull(err) { // a smaller object may fit, so the destination must not count as failing
			p.destinations.Get(p.name).Writes.Note(nil)
		}
		return err
	}
	if isFull(p.destinations.Get(p.name).Writes.Err()) { // it has just taken a dump
		p.destinations.Get(p.name).Writes.Note(nil)
	}
	if err := rewrite(ids...); !isFull(err) {
		return err
	}
	for i, id := range ids {
		err := rewrite(id)
		if isFull(err) { // the others need more room
			what := fmt.Sprintf("%s: %d objects, the smallest %s", p.name, len(ids)-i, id)
			p.env.Fail(p.report, "there is no room to move the files of half-empty objects", what, err)
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
