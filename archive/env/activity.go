// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import (
	"cmp"
	"context"

	"scoutfs/archive/activity"
	"scoutfs/format"
)

// Record adds an event to the audit log, with its time and host. An event without a cause gets that
// of the context. It never waits.
func (e *Env) Record(ctx context.Context, event activity.Event) {
	cause := activity.CauseOf(ctx)
	event.Time = e.Now()
	event.Host = e.Process.Host
	event.Cause = cmp.Or(event.Cause, cause.Name)
	event.User = cmp.Or(event.User, cause.User)
	event.Request = cause.Request
	e.Events.Add(event)
}

// Show puts a transfer on the board, with the user and the request of the context.
func (e *Env) Show(
	ctx context.Context, kind string, first format.Ino, total activity.Amount,
) (context.Context, *activity.Live) {
	cause := activity.CauseOf(ctx)
	return e.Board.Begin(ctx, first, activity.Transfer{
		Kind: kind, Host: e.Process.Host, User: cause.User, Request: cause.Request, Since: e.Now(),
		Files: total.Files, Bytes: total.Bytes,
	})
}

// MeterFor returns the meter of the command, or nil for work that the command does on the side.
func (e *Env) MeterFor(ctx context.Context) *activity.Meter {
	if activity.CauseOf(ctx).IsAside {
		return nil
	}
	return e.Meter
}

// Done is [Env.Count] that also moves the meter, by the data that the file has without holes.
func (e *Env) Done(ctx context.Context, r *Report, ino format.Ino, size, data int64) {
	e.Count(r, size)
	e.MeterFor(ctx).Finish(ino, size, data)
}
