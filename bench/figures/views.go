// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"scoutfs/bench"
)

// viewCommands are the commands that read a view. The mount point follows their arguments.
var viewCommands = []struct {
	what string
	args []string
	goal float64 // µs of CPU time for each inode
}{
	{"`du --by user`", []string{"du", "--by", "user"}, 1.5},
	{"`find` with whole paths", []string{"find"}, 3},
	{"`archive dump`", []string{"archive", "dump"}, 15},
}

const viewFind = 1 // in viewCommands

// views measures the commands that read a view, on a large volume and on one with a tenth of its
// files.
func (f *figures) views(ctx context.Context) error {
	files := f.size(10_000_000, 100_000)
	f.sizes("%s empty files, and %s for the growth of the memory", files, files/10)
	f.part.Rounds = 1
	var small []cost
	err := f.withViews(ctx, files/10, func(_ *daemon, costs []cost) error { small = costs; return nil })
	if err != nil {
		return err
	}
	return f.withViews(ctx, files, func(d *daemon, large []cost) error {
		walk, err := d.coldCost(ctx, "find", d.dir)
		if err != nil {
			return err
		}
		ours, theirs := float64(files)/large[viewFind].wall.Seconds(), float64(files)/walk.wall.Seconds()
		f.least("views, find against find(1), cold", bench.Number(ours)+"/s", bench.Number(theirs)+"/s", ours/theirs,
			10, "").
			ratio("`scoutfs find`, cold", "the rate of find(1)", "/s", []float64{ours}, []float64{theirs})
		for i, c := range viewCommands {
			each, peak := us(large[i].cpu)/float64(files), large[i].peak
			f.most("views, "+c.what+": CPU for each inode", bench.Number(each)+" us", "", each, c.goal, " us").
				plain(c.what+", CPU time for each inode", "µs")
			f.most("views, "+c.what+": memory", bench.Number(peak)+" MiB", "", peak, 256, " MiB").
				plain(c.what+", greatest memory", "MiB")
			f.most("views, "+c.what+": growth of the memory", bench.Number(peak)+" MiB",
				bench.Number(small[i].peak)+" MiB",
				peak/small[i].peak, 1.5, "").
				ratio(c.what+", greatest memory", "that with a tenth of the files", " MiB", []float64{peak},
					[]float64{small[i].peak})
		}
		return f.writerBesideScan(ctx, d)
	})
}

// withViews calls fn with a new volume that is mounted, and with the costs of viewCommands there.
func (f *figures) withViews(ctx context.Context, files int, fn func(*daemon, []cost) error) error {
	return f.withArchiver(ctx, files, func(a *archiver) error {
		var costs []cost
		for _, c := range viewCommands {
			f.Progress("  views, " + c.what)
			used, err := a.daemon.coldCost(ctx, f.Scoutfs, append(c.args, a.dir)...)
			if err != nil {
				return err
			}
			costs = append(costs, used)
		}
		return fn(a.daemon, costs)
	})
}

// coldCost is costOf on a new mount that has merged its log trees.
func (d *daemon) coldCost(ctx context.Context, name string, args ...string) (cost, error) {
	if err := d.umount(); err != nil {
		return cost{}, err
	}
	if err := d.mount(ctx, 0); err != nil {
		return cost{}, err
	}
	for range 3 {
		if err := d.waitQuiet(ctx); err != nil {
			return cost{}, err
		}
	}
	return d.costOf(ctx, name, args...)
}

// writerBesideScan counts what a scan on d costs a second mount that writes.
func (f *figures) writerBesideScan(ctx context.Context, d *daemon) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	w := *d
	home := filepath.Dir(d.dir)
	w.dir, w.run, w.client = filepath.Join(home, "writer"), filepath.Join(home, "writer-run"), true
	w.flags = []string{"--run-dir=" + w.run}
	if err := os.Mkdir(w.dir, 0o755); err != nil {
		return err
	}
	if err := w.mount(ctx, 0); err != nil {
		return err
	}
	undo.add(w.umount)
	file, err := os.Create(filepath.Join(w.dir, "dir0.0", "written"))
	if err != nil {
		return err
	}
	undo.add(file.Close)
	write := func() error {
		_, err := file.WriteAt([]byte("data"), 0)
		return err
	}
	_, err = os.Stat(d.dir) // the writer's create may have taken the lock of the root directory
	if err := errors.Join(err, write(), w.waitQuiet(ctx), d.waitQuiet(ctx)); err != nil {
		return err
	}
	before, err := w.disturbance()
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() {
		_, err := d.costOf(ctx, f.Scoutfs, "find", d.dir)
		done <- err
	}()
	for ; err == nil && len(done) == 0; time.Sleep(time.Millisecond) {
		err = write()
	}
	if err := errors.Join(err, <-done); err != nil {
		return err
	}
	after, err := w.disturbance()
	revoked, commits := float64(after.revoked-before.revoked), float64(after.commits-before.commits)
	f.most("views, a writer beside a scan: revocations", bench.Number(revoked), "", revoked, 0, "").
		plain("lock messages that a scan causes for a writer on another mount", "revocations")
	f.most("views, a writer beside a scan: extra commits", bench.Number(commits), "", commits, 0, "").
		plain("commits that a scan causes for that writer", "commits")
	return err
}

// disturbance counts the revocations of a mount's locks, and its commits other than the timer's.
type disturbance struct{ revoked, commits int }

func (d *daemon) disturbance() (disturbance, error) {
	revoked, errRevoked := d.counter("lock_invalidate_request")
	all, errAll := d.counter("trans_commit_written")
	timed, errTimed := d.counter("trans_commit_timer")
	return disturbance{revoked, all - timed}, errors.Join(errRevoked, errAll, errTimed)
}
