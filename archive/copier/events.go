// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"io"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
)

// This file tells `archive top` and the audit log about objects.

// dataOf counts the items whose data is in an object, or will be.
func dataOf(items []*item) (a activity.Amount) {
	for _, it := range items {
		switch {
		case it.err != nil:
		case it.copy != nil:
			a.Add(destination.StoredBytes(it.copy))
		case it.withData:
			a.Add(it.weight() - MemberBytes)
		}
	}
	return a
}

func eventOf(kind string, at destination.Place, items []*item) activity.Event {
	data := dataOf(items)
	return activity.Event{
		Kind: kind, Destination: at.Destination, Object: at.Object, Files: data.Files, Bytes: data.Bytes,
	}
}

// show puts the upload of an object on the board.
func (r *round) show(ctx context.Context, items []*item) (context.Context, *activity.Live) {
	kind := activity.Copy
	if _, isRepack := r.purpose.(repackCopy); isRepack {
		kind = activity.Repack
	}
	ctx, live := r.env.Show(ctx, kind, 0, dataOf(items))
	live.Reach(items[0].Path(), items[0].UID, r.to)
	return ctx, live
}

// counted adds what is written to the transfer of a context.
func counted(ctx context.Context, w io.Writer) io.Writer {
	live := activity.Of(ctx)
	return env.WriterFunc(func(b []byte) (int, error) {
		n, err := w.Write(b)
		live.Advance(n)
		return n, err
	})
}
