// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"

	"scoutfs/archive/env"
	"scoutfs/archive/maintenance"
	"scoutfs/archive/state"
)

// DryRun says what commands would do. It changes nothing in the volume or in a destination, and
// asks no store to fetch a cold object. Its methods run one at a time.
type DryRun struct{ archive *Archive }

// OpenDryRun is [Open] for a dry run.
func OpenDryRun(path string, o Options) (*DryRun, error) {
	e, close, err := onHost(path, o)
	if err != nil {
		return nil, err
	}
	d, err := OpenDryRunIn(e)
	if err != nil {
		close()
		return nil, err
	}
	d.archive.close = close
	return d, nil
}

// OpenDryRunIn is [OpenDryRun] in given surroundings.
func OpenDryRunIn(e *env.Env) (*DryRun, error) {
	a, err := openWith(e, (*state.Dir).PeekPolicy)
	return &DryRun{a}, err
}

// Close closes the mount.
func (d *DryRun) Close() { d.archive.Close() }

// Release reports what [Archive.Release] would release. It cannot tell that a file is a running
// program or has a lease.
func (d *DryRun) Release(ctx context.Context, paths []string) (Preview, error) {
	return d.archive.Releaser.Preview(ctx, paths)
}

// Repack reports what the task repack would move and delete, if all destinations have room.
func (d *DryRun) Repack(ctx context.Context, o TaskOptions) (Preview, error) {
	a := d.archive
	return maintenance.PreviewRepack(ctx, a.Env, a.Dir, a.Destinations, a.Inodes, o)
}
