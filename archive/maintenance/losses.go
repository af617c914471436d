// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/spill"
)

var errIsGone = fmt.Errorf("its object is gone or too short: %w", unix.EIO)

// lossSearch compares what a survey needs with what one destination has listed.
type lossSearch struct {
	*Tasks
	*target
	sizes   *spill.Map // the sizes of the lost objects, keyed by ID; 0 if an object is gone
	hasLoss bool
	marked  int64 // the number of marked copies
}

// markLosses marks the copies whose objects are gone or too short, so that agents replace them. The
// same listing gives the [Holdings].
func (m *Tasks) markLosses(ctx context.Context, t *target, s *survey, r *env.Report) {
	l := &lossSearch{Tasks: m, target: t, sizes: t.shared.NewMap()}
	defer l.sizes.Clear()
	segments, err := t.store.CountSegments(ctx, t.covered)
	if err == nil {
		holdings := t.countHoldings(s, segments)
		m.noteHoldings(t, holdings, t.shared.Err())
		err = l.find(ctx, s, segments)
	}
	if l.hasLoss {
		err = env.First(err, l.mark(ctx))
	}
	err = cmp.Or(err, t.shared.Err())
	if err != nil && ctx.Err() == nil {
		m.env.Fail(r, "cannot look for lost objects", t.name, err)
	}
	if l.marked > 0 {
		m.env.Fail(r, "a destination has lost objects: find out what removes them", t.name,
			fmt.Errorf("%d copies are gone or too short, and have to be made again: %w", l.marked, unix.EIO))
		m.settleFailure(r)
	}
}

// find asks the store for each needed object that the listing does not show whole. The listing is
// older than the survey, so it proves no loss.
func (l *lossSearch) find(ctx context.Context, s *survey, segments destination.SegmentCounts) error {
	for id, need := range s.live.in(l.name) {
		isWhole, hasShrunk := l.looksWhole(id, need.end, segments)
		if need.end == 0 || isWhole {
			continue
		}
		size, err := l.sizeLeft(ctx, id, hasShrunk)
		if err != nil {
			return err
		}
		if size < need.end {
			l.sizes.Put(id, spill.Key(uint64(size)))
			l.hasLoss = true
		}
	}
	return nil
}

// looksWhole reports whether the listing shows an object with all bytes before end.
func (t *target) looksWhole(id string, end int64, segments destination.SegmentCounts) (isWhole, hasShrunk bool) {
	o, isListed := t.covered.Get(id)
	record := t.audit.Recorded(id)
	if set := container.SetOf(id); set != "" {
		o.Size = segments.Bytes(set)
		record = destination.Record{Listed: record.Segments}
	}
	isLong := o.Size >= end
	if t.store.Form().Compress { // a listing does not have the plain size
		hasShrunk = isListed && o.Size < record.Listed
		isLong = o.Size > 0 && !hasShrunk && (record.Plain == 0 || record.Plain >= end)
	}
	return isListed && isLong && !segments.Lack(id, end), hasShrunk
}

// sizeLeft asks the store how many bytes of an object can be relied on.
func (t *target) sizeLeft(ctx context.Context, id string, hasShrunk bool) (int64, error) {
	o, err := t.store.StatData(ctx, id)
	if hasShrunk && (o.Cold || t.store.Traits().WarmIndexes) { // only a fetch would tell what is left
		o.Size = 0
	}
	return o.Size, env.Ignore(err, unix.ENOENT)
}

func (l *lossSearch) lostCopies(f *inode.File) (list []*container.Copy) {
	for i := range f.Copies {
		c := &f.Copies[i]
		if c.Destination != l.name {
			continue
		}
		if size, ok := l.sizes.Get(c.Object); ok && int64(spill.Number(size, 0)) < neededSize(f, c) {
			list = append(list, c)
		}
	}
	return list
}

func (l *lossSearch) mark(ctx context.Context) error {
	if _, err := l.destinations.Own(ctx, l.name); err != nil { // another disk would lack all objects
		return err
	}
	if err := l.requestTree(l.name); err != nil { // the objects also had names for tar
		return err
	}
	isHit := func(f *inode.File) bool { return len(l.lostCopies(f)) > 0 }
	return l.eachBatch(ctx, isHit, func(files []*inode.File) (err error) {
		l.inodes.Settling(files, func(t *inode.Table, _ int, f *inode.File) {
			for _, c := range l.lostCopies(f) {
				t.MarkDamaged(f, c, errIsGone)
				l.destinations.CountVerification(l.name, &destination.FetchError{Err: errIsGone, Lost: true})
				l.marked++
			}
			settleErr := t.Settle(f) // so that health names the file
			err = cmp.Or(err, settleErr)
		})
		return err
	})
}
