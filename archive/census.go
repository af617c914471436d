// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"

	"scoutfs/archive/maintenance"
)

// Census is the result of [Archive.Audit].
type Census = maintenance.Census

// Exception is a reason why a file is not safe.
type Exception = maintenance.Exception

// Share is a line of [Archive.Bill].
type Share = maintenance.Share

// Audit is [maintenance.Tasks.Census].
func (a *Archive) Audit(ctx context.Context, paths []string, report func(*Exception) error) (c *Census, err error) {
	if a.Env.Volume.IsReadOnly() {
		return a.readingTasks().Census(ctx, paths, report)
	}
	err = a.As(ctx, "audit", func(own *Parts) error {
		c, err = own.Tasks.Census(ctx, paths, report)
		return err
	})
	return c, err
}

// Bill is [maintenance.Tasks.Bill].
func (a *Archive) Bill(ctx context.Context, paths []string, by string) ([]Share, error) {
	return a.readingTasks().Bill(ctx, paths, by)
}

// readingTasks have no worker, since that would write to the volume.
func (a *Archive) readingTasks() *maintenance.Tasks {
	return maintenance.New(a.Env, a.Dir, nil, a.Destinations, a.Inodes)
}
