// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"strconv"
	"strings"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
)

// accessCause names the recalls for which an application waits.
const accessCause = "access"

// This file tells `archive top` and the audit log about recalls.

// CauseOf returns why a recall job exists.
func CauseOf(j *state.Job) activity.Cause {
	switch j.Group {
	case restGroup:
		return activity.Cause{Name: "prefetch", User: j.User}
	case orderedGroup:
		return activity.Cause{Name: accessCause, User: j.User}
	case state.GatewayGroup:
		return activity.Cause{Name: "gateway"}
	}
	uid, _ := strconv.ParseUint(strings.TrimPrefix(askerOf(j), "u"), 10, 32) // root has no prefix
	return activity.Cause{Name: "stage", User: new(uint32(uid)), Request: j.Group}
}

// takeTurn waits for a slot of a destination, and shows that wait. It returns the destination whose
// slot it has got: recalls that wait for a bucket must not hold up a reader who has another copy.
func (r *Recaller) takeTurn(ctx context.Context, user uint32, from string,
	files []*inode.File) (_ string, release func()) {
	var total activity.Amount
	for _, f := range files {
		total.Add(f.DataBytes())
	}
	_, live := r.env.Show(ctx, activity.Recall, 0, total)
	defer live.End()
	live.Reach(files[0].Path(), files[0].UID, from)
	live.Wait(activity.ForTurn)
	other := r.otherDestination(files, from)
	release = r.slotsOf(from).AcquireUnless(user, objects.HasteTime, func() bool {
		return other != "" && r.destinations.StandsStill(from)
	})
	if release != nil {
		return from, release
	}
	live.Reach(files[0].Path(), files[0].UID, other)
	return other, r.slotsOf(other).Acquire(user)
}

// otherDestination returns the next destination that has a good copy of one of the files, or "".
func (r *Recaller) otherDestination(files []*inode.File, first string) string {
	for _, f := range files {
		for _, c := range r.inodes.CopiesToTry(f) {
			if c.Destination != first && !c.Damaged {
				return c.Destination
			}
		}
	}
	return ""
}

// show puts a round on the board.
func (r *Recaller) show(ctx context.Context, list []*recall, o options) (context.Context, *activity.Live) {
	kind, total := activity.Recall, activity.Amount{}
	if o.damage != nil {
		kind = activity.Heal
	}
	for _, rc := range list {
		total.Add(rc.DataBytes())
	}
	ctx, live := r.env.Show(ctx, kind, list[0].Ino, total)
	list[0].reach(live)
	return ctx, live
}

func (rc *recall) reach(live *activity.Live) {
	live.Reach(rc.Path(), rc.UID, rc.untried[0].Destination)
}

// showPause keeps a round on the board if a file of it waits for another attempt.
func (r *round) showPause(ctx context.Context, rc *recall) {
	switch {
	case rc.outcome == unreachable:
		activity.Of(ctx).Postpone(activity.ForDestination, rc.outcome.pause())
	case rc.outcome != cold:
	case len(rc.cold) > 0 && r.destinations.Traits(rc.cold[0].Destination).HasDrives():
		activity.Of(ctx).Postpone(activity.ForCartridge, rc.outcome.pause())
	default:
		activity.Of(ctx).Postpone(activity.ForColdStore, rc.outcome.pause())
	}
}

// report tells what the first untried copy of a file has brought back, which may be a part of it.
func (r *Recaller) report(ctx context.Context, rc *recall, isStaged bool) {
	if isStaged {
		activity.Of(ctx).Finish(rc.DataBytes())
	}
	at := destination.PlaceOf(rc.untried[0].Copy)
	event := rc.Event(activity.Recall, rc.last.staged)
	event.Destination = at.Destination
	event.Object = at.Object
	if rc.damage != nil {
		event.Kind = activity.Heal
		event.Bytes = rc.damage.replaced
		rc.damage.replaced = 0
	}
	if event.Bytes == 0 {
		return
	}
	// A file that comes back in parts counts with the first one.
	if isLaterPart := rc.damage == nil && rc.Online > 0; isLaterPart || rc.isReported {
		event.Files = 0
	}
	rc.isReported = true
	if rc.isUnasked {
		event.Cause = "prefetch"
	}
	r.env.Record(ctx, event)
	cause := activity.CauseOf(ctx)
	isForApplication := cause.Name == accessCause && !rc.isUnasked && rc.damage == nil
	if isForApplication && cause.User != nil {
		r.env.Rare.Info("recall of "+strconv.FormatUint(uint64(*cause.User), 10),
			"an application has recalled data: 'scoutfs archive log' names the files", "uid", *cause.User)
	}
}
