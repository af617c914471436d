// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"slices"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// ReleaseIdle does the jobs in which dumps have queued files for release_after. A pause of any
// destination stops it. A file that cannot be released waits for the next dump.
func (r *Releaser) ReleaseIdle(ctx context.Context, w *state.Worker) error {
	ctx = activity.WithCause(ctx, activity.Cause{Name: "age"})
	return r.dir.UnlessPaused(ctx, r.dir.Policy().Names(), func(ctx context.Context) error {
		isWanted := func(*state.Job) bool { return true }
		release := func(_ []*state.Job, inos []format.Ino) error { return r.releaseIdle(ctx, inos) }
		for r.dir.Policy().ReleasesByAge() {
			if more, err := w.Work(state.ReleaseJob, 1, isWanted, release); !more || err != nil {
				return err
			}
		}
		return nil
	})
}

// releaseIdle asks the mount about each file, since the dump may be old, and its view lacks the
// access times that are only in memory.
func (r *Releaser) releaseIdle(ctx context.Context, inos []format.Ino) error {
	p := r.newPass(r.destinations.Hasty())
	for len(inos) > 0 && ctx.Err() == nil {
		var files []*inode.File
		bytes, batch := int64(0), inos[:min(len(inos), env.MaxTogether)]
		next := inos[len(batch):]
		for f, err := range r.inodes.Each(batch, inode.Brief) {
			if err != nil {
				r.failed(f.Ino, err)
			} else if f.IsIdle(r.dir.Policy(), r.env.Now()) && f.State() == inode.Releasable && !r.isWaitedFor(f) {
				files, bytes = append(files, f), env.SumOf(bytes+int64(f.Weight()), f.Online)
			}
			// Reading copies can take long, so the other files are examined again afterwards.
			if bytes >= releaseBytes {
				next = inos[slices.Index(batch, f.Ino)+1:]
				break
			}
		}
		p.release(ctx, files, func(i int, err error) {
			if ctx.Err() == nil {
				r.failed(files[i].Ino, err)
			}
		})
		inos = next
	}
	if p.report.Files > 0 {
		r.env.Log.Info("released unused files", "files", p.report.Files, "bytes", p.report.Bytes)
	}
	return env.First(r.env.Volume.Commit(), ctx.Err())
}
