// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
)

// This file deals with online data that may be lost, and that no copy can confirm.

// NoticeLoss marks all online files as damaged if the data device was replaced or erased. No file
// is copied until it has finished, and after a kill it starts again.
func (m *Tasks) NoticeLoss(ctx context.Context) error {
	err := m.dir.CheckWitness()
	if err == state.ErrDataLost {
		err = m.distrustAll(ctx)
	}
	if err != nil {
		return err
	}
	return m.dir.PlaceWitness()
}

// mayBeLost reports whether a file has data on the device that a user may need.
func mayBeLost(f *inode.File) bool { return f.Online > 0 && !recall.IsKept(f) }

func (m *Tasks) distrustAll(ctx context.Context) error {
	m.env.Log.Error("the data device was replaced or erased, so all online files count as damaged until they are "+
		"released or healed: see doc/guide/repair.md", "witness", m.dir.Path(state.WitnessFile))
	if err := m.env.Volume.Commit(); err != nil { // the walk may miss new inodes otherwise
		return err
	}
	err := m.eachFile(ctx, nil, new(env.Report), func(f *inode.File) error {
		if !mayBeLost(f) {
			return nil
		}
		return m.inodes.Distrust(f)
	})
	if err != nil {
		return err
	}
	if err := m.env.Volume.Commit(); err != nil {
		return err
	}
	return m.dir.DismissWitness()
}

var errSameVersion = fmt.Errorf("it has not changed since its copies were made, and none of these is good: "+
	"put an object back, or replace the file by the output of 'scoutfs archive read-unchecked': %w", unix.EIO)

// Accept heals what it can of the damaged files at and below paths of the host, and takes the rest
// of their data for right. The report has the files that it has accepted.
func (m *Tasks) Accept(ctx context.Context, paths []string, r *env.Report) error {
	ctx = activity.WithCause(ctx, activity.Command(0))
	err := m.eachFile(ctx, paths, r, func(f *inode.File) error {
		if !f.Differs() {
			return nil
		}
		if err := m.acceptFile(ctx, f); err != nil {
			m.env.Fail(r, "cannot accept a file", f.Path(), err)
			return ctx.Err()
		}
		m.env.Log.Warn("a damaged file is accepted as it is, and gets new copies", "path", f.Path())
		m.env.Count(r, f.Size)
		m.env.Record(ctx, f.Event(activity.Accept, f.Size))
		return nil
	})
	return env.First(err, m.env.Volume.Commit())
}

func (m *Tasks) acceptFile(ctx context.Context, f *inode.File) error {
	if m.canScrub(f) {
		_, err := m.recaller.Heal(ctx, f, pacer(ctx, 0))
		isLost := errors.Is(err, recall.ErrNoGoodCopy)
		if isLost && len(m.inodes.ComparableCopies(f)) > 0 { // one version must have one checksum
			return errSameVersion
		}
		if err != nil && !isLost {
			return err
		}
	}
	if !f.HasSums() && !f.KeepsSums() {
		return m.inodes.Accept(f, false)
	}
	// The checksums stay unless a chunk is still bad.
	err := m.inodes.Compare(ctx, f, pacer(ctx, 0))
	if err != nil && !errors.Is(err, unix.EIO) {
		return err
	}
	return m.inodes.Accept(f, err == nil)
}
