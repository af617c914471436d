// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

// dropExpired makes files forget the copies whose keep has passed. Repacks then treat these like
// the copies of deleted files. It may read for long, so it does not exclude an undelete.
func (m *Tasks) dropExpired(ctx context.Context, r *env.Report) {
	if !slices.ContainsFunc(m.dir.Policy().Rules, func(r policy.Rule) bool { return len(r.Stages()) > 0 }) {
		return
	}
	d := &dropper{Tasks: m, report: r, hasFailed: make(map[string]bool)}
	err := m.eachBatch(ctx, (*inode.File).MayDropExpired, func(files []*inode.File) error { return d.drop(ctx, files) })
	if err != nil && ctx.Err() == nil {
		m.env.Fail(r, "cannot drop expired copies", m.env.Volume.Dir(), err)
	}
	if d.dropped > 0 {
		m.env.Log.Info("dropped expired copies", "files", d.dropped)
	}
}

// dropper is one run of [Tasks.dropExpired].
type dropper struct {
	*Tasks
	report    *env.Report
	hasFailed map[string]bool     // keyed by destination
	confirmed map[*inode.File]int // how many remaining copies of each file of a batch are good
	dropped   int64               // the number of files that have dropped copies
}

func (d *dropper) drop(ctx context.Context, files []*inode.File) error {
	checks := make(map[string][]inode.Check)
	for _, f := range files {
		for _, want := range f.Rule.Copies {
			checks[want.To] = append(checks[want.To], inode.Check{File: f, Copy: f.CopyAt(want.To)})
		}
	}
	d.confirmed = make(map[*inode.File]int)
	for name, list := range checks {
		if d.hasFailed[name] {
			continue
		}
		err := d.confirm(ctx, name, list)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			d.hasFailed[name] = true
			d.env.Fail(d.report, "expired copies stay, because the others cannot be checked", name, err)
		}
	}
	files = slices.DeleteFunc(files, func(f *inode.File) bool { return d.confirmed[f] < len(f.Rule.Copies) })
	d.inodes.Settling(files, func(t *inode.Table, _ int, f *inode.File) {
		expired := slices.Clone(f.Expired())
		if err := t.DropExpired(f); err == nil {
			d.dropped++
			for _, c := range expired {
				event := f.Event(activity.Delete, 0) // the bytes count when their object is deleted
				event.Cause = "expiry"
				event.Destination = c.Destination
				event.Object = c.Object
				d.env.Record(ctx, event)
			}
		} else if !env.IsGone(err) {
			d.env.Fail(d.report, "cannot drop an expired copy", f.Path(), err)
		}
	})
	return nil
}

// confirm reads the remaining copies in one destination. Unless it may fetch, a cold copy counts by
// its earlier verification, if its object is there and long enough.
func (d *dropper) confirm(ctx context.Context, name string, list []inode.Check) error {
	s, err := d.destinations.Own(ctx, name)
	if err != nil {
		return err
	}
	var reads []inode.Check
	var leaving []format.Ino
	infos := make(map[string]objects.Info)
	readBacks := destination.ReadBacks{}
	for _, c := range list {
		o, ok := infos[c.Copy.Object]
		if !ok {
			if o, err = s.StatData(ctx, c.Copy.Object); env.Ignore(err, unix.ENOENT) != nil {
				return err
			}
			infos[c.Copy.Object] = o
		}
		isRead, err := readBacks.Of(ctx, s, c.Copy)
		if env.Ignore(err, unix.ENOENT) != nil {
			return err
		}
		switch {
		case c.File.IsLeaving(c.Copy):
			leaving = append(leaving, c.File.Ino)
		case !isRead && o.Cold: // a later repack drops the expired copy
		case o.Cold && c.File.IsUnreadable(c.Copy):
			reads = append(reads, c)
		case o.Cold && !d.destinations.MayFetch() && o.Size >= neededSize(c.File, c.Copy):
			d.confirmed[c.File]++
		default:
			reads = append(reads, c)
		}
	}
	if err := d.read(ctx, name, reads); err != nil {
		return err
	}
	// An interrupted drop has marked copies that are wanted again. The next repack can rely on new
	// ones.
	isLeaving := func(f *inode.File) bool { return f.IsLeaving(f.CopyAt(name)) }
	var moved env.Report
	err = d.copier.Rewrite(ctx, name, leaving, isLeaving, true, &moved)
	d.env.Add(d.report, env.Report{Files: moved.Files, Failed: moved.Failed, Error: moved.Error})
	return err
}

// read fails if the destination hangs.
func (d *dropper) read(ctx context.Context, name string, list []inode.Check) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	v := verifier{Tasks: d.Tasks, name: name, report: d.report}
	d.inodes.Verify(ctx, d.destinations, list, nil, func(c inode.Check, err error) {
		switch {
		case err == nil:
			d.confirmed[c.File]++
		case errors.Is(err, destination.ErrStalled):
			stop(err)
		default:
			v.fail(c.File, err)
		}
	})
	return context.Cause(ctx)
}
