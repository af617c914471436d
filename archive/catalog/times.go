// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/base/text"
)

// DumpTimes returns, by the ID of each dump of a store, the earliest time whose tree has that dump.
// It does not read those again that an earlier result has.
func DumpTimes(
	ctx context.Context, s destination.Store, dates env.Dates, known map[string]time.Time,
) (map[string]time.Time, error) {
	ids, err := s.Dumps(ctx)
	if err != nil {
		return nil, err
	}
	times := make(map[string]time.Time)
	for _, id := range ids {
		if t, ok := known[id]; ok {
			times[id] = t
			continue
		}
		sum, err := ReadHead(ctx, s, id)
		if err == nil {
			end := sum.finished()
			if sum.End.IsZero() { // a dump of release 0.2 tells the end only in the entries
				err = ReadDump(ctx, s, sum, func(e *container.Entry) error {
					end = time.Unix(0, max(end.UnixNano(), e.Seen))
					return nil
				})
			}
			if err == nil {
				times[id], err = s.ShownFrom(ctx, end, dates, destination.SummaryKey(id), destination.GuidesPrefix+id)
			}
		}
		if env.Ignore(err, container.ErrDamaged, unix.ENOENT) != nil {
			return nil, err
		}
	}
	return times, nil
}

// KnownFrom returns the earliest time whose state includes an entry.
func (tl *Timeline) KnownFrom(e *container.Entry) time.Time {
	t := time.Unix(0, e.Seen)
	for _, d := range tl.dumps {
		if d.Seq == e.Seq && d.Start.Equal(t) {
			t = d.finished()
		}
	}
	if tl.IsAbandoned() && t.Before(tl.branch.Abandoned.From) {
		t = tl.branch.Abandoned.From
	}
	if t.Before(tl.since()) {
		return tl.since()
	}
	return t
}

// since returns the earliest time whose state the timeline knows. It is zero if no repack has given
// up anything.
func (tl *Timeline) since() time.Time {
	if len(tl.dumps) == 0 || !tl.dumps[0].HasEarlier {
		return time.Time{}
	}
	return tl.dumps[0].finished()
}

// endAt drops the dumps that finished after a time, and makes the later entries late.
func (tl *Timeline) endAt(ctx context.Context, t time.Time) error {
	// An ID tells only a dump's start. The error below also needs the end of the oldest dump.
	isLate := func(i int) bool {
		d := tl.dumps[i]
		if d.isNamedOnly && (i == 0 || !d.Start.After(t)) {
			tl.readLists(ctx, d)
		}
		return d.finished().After(t)
	}
	n := len(tl.dumps)
	for n > 0 && isLate(n-1) {
		n--
	}
	if since := tl.since(); t.Before(since) {
		return tooEarly(since)
	}
	tl.dumps = tl.dumps[:n]
	tl.until = t
	return nil
}

func tooEarly(since time.Time) error {
	return fmt.Errorf("the archive goes back only to %s: choose a later time, and raise keep_deleted to keep more: %w",
		FormatTime(since), text.Explained(unix.ERANGE))
}

// FormatTime returns a local time, rounded up so that it is not before t when it is read again.
func FormatTime(t time.Time) string {
	return t.Add(time.Millisecond - 1).Local().Format("2006-01-02T15:04:05.000Z07:00")
}

// maxDelay is how long after a change its copy is usually made.
const maxDelay = 24 * time.Hour

// isNeedless reports whether a late object is not worth a fetch, although it may have a copy of
// older data.
func (tl *Timeline) isNeedless(at destination.Place) bool {
	return tl.hasEnd() && env.TimeOf(at.Object).Sub(tl.until) > maxDelay && tl.hasColdIndex(at)
}

// IsLate reports whether an entry was made after the end of the timeline.
func (tl *Timeline) IsLate(e *container.Entry) bool {
	return tl.hasEnd() && time.Unix(0, e.Seen).After(tl.until)
}

// isLateObject reports whether an object was begun after the end of the timeline.
func (tl *Timeline) isLateObject(at destination.Place) bool {
	return tl.hasEnd() && env.TimeOf(at.Object).After(tl.until)
}

// dated returns an entry of an object's index. The archive knows it only from the time of that
// object on, so the name of an object says whether it matters at a time.
func (tl *Timeline) dated(e *container.Entry, at destination.Place) *container.Entry {
	if t := env.TimeOf(at.Object); !t.IsZero() && (tl.DatesByObjects || tl.isLateObject(at)) {
		e.Seen = max(e.Seen, t.UnixNano())
	}
	return withMtimes(e)
}
