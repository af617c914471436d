// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// Check is one of the copies of a file.
type Check struct {
	File *File
	Copy *container.Copy
	Top  *Top // nil unless a command has named the file, or a directory above it
}

// Top is a file or a tree that a command has named.
type Top struct {
	Ino  format.Ino
	Path string // from the root of the volume
}

// Verify reads copies, several objects at a time, and records what it finds. pace is
// [destination.Fetcher.Pace], and many goroutines may call it. The calls of done do not overlap.
func (t *Table) Verify(ctx context.Context, set *destination.Set, list []Check, pace func(n int) error,
	done func(Check, error)) {
	slices.SortFunc(list, func(x, y Check) int { return destination.Compare(x.Copy, y.Copy) })
	v := verification{Table: t, set: set.Fresh(), pace: pace, done: done, turn: env.NewLock(1)}
	for len(list) > 0 && ctx.Err() == nil {
		var objects [][]Check
		name := list[0].Copy.Destination
		for len(list) > 0 && list[0].Copy.Destination == name {
			n := leadingObject(list)
			objects = append(objects, list[:n])
			list = list[n:]
		}
		v.verifyObjects(ctx, name, objects)
	}
}

// leadingObject returns how many checks are in the same object as the first one.
func leadingObject(list []Check) int {
	at := destination.PlaceOf(list[0].Copy)
	n := slices.IndexFunc(list, func(c Check) bool { return destination.PlaceOf(c.Copy) != at })
	if n < 0 {
		return len(list)
	}
	return n
}

// verification is one call of [Table.Verify].
type verification struct {
	*Table
	set  *destination.Set
	pace func(n int) error
	done func(Check, error)
	turn env.Lock // guards the files, since one may have copies in several objects
}

// verifyObjects verifies objects of one destination.
func (v *verification) verifyObjects(ctx context.Context, name string, objects [][]Check) {
	if len(objects) == 1 || !v.set.ReadsSideBySide(ctx, name) {
		v.verify(ctx, slices.Concat(objects...))
		return
	}
	env.SideBySide(v.set.Objects(name), objects, func(_ int, list []Check) { v.verify(ctx, list) })
}

// verify reads copies with one fetcher.
func (v *verification) verify(ctx context.Context, list []Check) {
	from := v.set.NewFetcher()
	defer from.Close()
	for _, c := range list {
		from.Announce(c.Copy)
	}
	var total activity.Amount
	for _, c := range list {
		total.Add(destination.StoredBytes(c.Copy))
	}
	ctx, live := v.env.Show(ctx, activity.Verify, 0, total)
	defer live.End()
	from.Pace = v.pace
	from.Progress = func(n int) {
		live.Advance(n)
		if activity.CauseOf(ctx).Name == "verify" { // other commands count other data
			v.env.MeterFor(ctx).Advance(int64(n))
		}
	}
	for len(list) > 0 && ctx.Err() == nil {
		n := leadingObject(list)
		v.verifyObject(ctx, from, list[:n])
		list = list[n:]
	}
}

// verifyObject reads copies of one object, and tells the audit log. Each [Top] gets an event.
func (v *verification) verifyObject(ctx context.Context, from *destination.Fetcher, list []Check) {
	var events []*activity.Event
	ofTop := make(map[*Top]*activity.Event)
	live := activity.Of(ctx)
	var found findings
	for _, c := range list {
		if found.isDueBefore(c) {
			v.record(&found)
		}
		if ctx.Err() != nil {
			break
		}
		event := ofTop[c.Top]
		if event == nil {
			event = c.event()
			ofTop[c.Top], events = event, append(events, event)
		}
		live.Reach(c.File.Path(), c.File.UID, event.Destination)
		err := from.CheckPieces(ctx, c.Copy)
		hasBadTable := errors.Is(err, container.ErrBadPieces)
		if err == nil || hasBadTable {
			_, err = from.Read(ctx, container.Discard, c.Copy)
		}
		live.Finish(destination.StoredBytes(c.Copy))
		if err == nil {
			event.Files++
			event.Bytes = env.SumOf(event.Bytes, destination.StoredBytes(c.Copy))
		} else if ctx.Err() == nil && !errors.Is(err, objects.ErrCold) {
			event.Failed++
		}
		if ctx.Err() == nil {
			found.add(finding{c, hasBadTable, err})
		}
	}
	v.record(&found)
	for _, event := range events {
		if event.Files+event.Failed > 0 {
			v.env.Record(ctx, *event)
		}
	}
}

func (c Check) event() *activity.Event {
	e := &activity.Event{Kind: activity.Verify, Destination: c.Copy.Destination, Object: c.Copy.Object}
	if c.Top != nil {
		e.Ino, e.Path = c.Top.Ino, c.Top.Path
	}
	return e
}

// finding is the result of reading a copy.
type finding struct {
	Check
	hasBadTable bool
	err         error
}

// findings wait to be recorded with one request. If the process is killed, their copies are only
// read once more.
type findings struct {
	list  []finding
	bytes int64
	since time.Time
}

func (f *findings) add(x finding) {
	if len(f.list) == 0 {
		f.since = time.Now()
	}
	f.list, f.bytes = append(f.list, x), env.SumOf(f.bytes, x.Copy.Size)
}

// isDueBefore reports whether the findings must not wait for another check. A failure never waits,
// since it may stop the verification or a release.
func (f *findings) isDueBefore(next Check) bool {
	n := len(f.list)
	return n > 0 && (f.list[n-1].err != nil || n == env.MaxTogether || next.Copy.Size > ReadAhead-f.bytes ||
		time.Since(f.since) >= time.Second)
}

// record marks the files, and empties the findings.
func (v *verification) record(found *findings) {
	list := found.list
	*found = findings{list: list[:0]}
	defer v.turn.Acquire()()
	Together(v.Table, list, func(t *Table, i int, x finding) {
		v.set.CountVerification(x.Copy.Destination, x.err)
		list[i].err = t.markFinding(x)
	})
	for _, x := range list {
		v.done(x.Check, x.err)
	}
}

// markFinding returns the error of the copy, or that of recording a good one.
func (t *Table) markFinding(x finding) error {
	if x.hasBadTable {
		t.env.Log.Warn("the checksums of a copy's pieces are damaged, so a recall reads it whole: "+
			"check the destination",
			"path", x.File.Path(), "destination", x.Copy.Destination, "object", x.Copy.Object)
		x.Copy.Pieces = container.Span{}
	}
	switch {
	case x.err == nil:
		return t.MarkVerified(x.File, x.Copy)
	case destination.IsLost(x.err):
		t.MarkDamaged(x.File, x.Copy, x.err)
	case !errors.Is(x.err, objects.ErrCold):
		t.markUnreadable(x.File, x.Copy, x.err)
	}
	return x.err
}

// IsUnreadable reports whether the last verification of a copy has failed without showing that the
// copy is lost. Its destination may only have been down, so the copy is not replaced. But a server
// can also refuse one object for ever, so no release relies on the copy until it was read again.
func (f *File) IsUnreadable(c *container.Copy) bool {
	return len(f.unreadable) > 0 && slices.Contains(f.unreadable, copyName(c))
}

func (t *Table) markUnreadable(f *File, c *container.Copy, why error) {
	if f.Trust(c) != Verified || f.IsUnreadable(c) || source.Is(c.Destination) {
		return
	}
	if err := t.set(f.Ino, unreadableMark+copyName(c), fmt.Sprintf("%.200s", why), 0); err != nil {
		t.env.Rare.Error("unreadable", "cannot note that a copy is unreadable: see 'scoutfs health', and verify again",
			"path", f.Path(), "err", err)
		return
	}
	f.unreadable = append(slices.Clip(f.unreadable), copyName(c))
}

// ClearUnreadable records that a copy has passed a verification.
func (t *Table) ClearUnreadable(f *File, c *container.Copy) error {
	if !f.IsUnreadable(c) {
		return nil
	}
	f.unreadable = slices.DeleteFunc(slices.Clone(f.unreadable), func(name string) bool { return name == copyName(c) })
	return t.remove(f.Ino, unreadableMark+copyName(c))
}
