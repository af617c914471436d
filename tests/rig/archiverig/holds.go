// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"context"
	"time"

	"scoutfs/archive"
)

// HoldTree is `hold`, with [NoTime] for no end.
func HoldTree(name string, until time.Time) Command {
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.Hold(ctx, Mounted(name), until, "case 27-114")
	}
}

// LiftHold is `hold --lift`.
func LiftHold(name string) Command {
	return func(ctx context.Context, a *archive.Archive) (archive.Report, error) {
		return a.Lift(ctx, Mounted(name))
	}
}

// Holds is `hold --list`.
func (h *Node) Holds() (list []archive.Hold) {
	h.T.Helper()
	h.Run(func(_ context.Context, a *archive.Archive) (_ archive.Report, err error) {
		list, err = a.Holds(Mounted("."))
		return archive.Report{}, err
	})
	return list
}
