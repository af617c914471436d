// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"scoutfs/bench"
	"scoutfs/bench/measure"
)

// coldCacheMiB is the size of the caches for random lookups.
const coldCacheMiB = 8

// cold compares reads of metadata that is not cached with those of the last release.
func (f *figures) cold(ctx context.Context) error {
	release := f.release()
	if release == nil {
		return nil
	}
	scanned, many := f.size(20_000, 4000), f.size(200_000, 20_000)
	f.sizes("scans of %s files; lookups among %s files with `--cache-size=%s`", scanned, many, coldCacheMiB)
	if err := f.coldScans(ctx, release, "one directory", scanned, scanned); err != nil {
		return err
	}
	if err := f.coldScans(ctx, release, "directories of 16 files", scanned, 16); err != nil {
		return err
	}
	return f.coldLookups(ctx, release, many)
}

// mergedVolume makes a volume that has all its files in the main tree. Otherwise each new mount
// would fill its cache by a log merge.
func (f *figures) mergedVolume(ctx context.Context, undo *cleanups, files, dirFiles int) (*population, error) {
	d, err := f.newVolume()
	if err != nil {
		return nil, err
	}
	undo.add(d.remove)
	if err := bench.Populate(ctx, d.meta, d.data, files, dirFiles); err != nil {
		return nil, err
	}
	d.run, d.options = filepath.Join(filepath.Dir(d.meta), "run"), ",noatime"
	d.flags = []string{"--run-dir=" + d.run}
	return &population{d, files, dirFiles}, d.whileMounted(ctx, 0, func() error {
		for range 1200 {
			if n, err := d.counter("log_merge_complete"); err != nil || n > 0 {
				return errors.Join(err, d.waitQuiet(ctx))
			}
			time.Sleep(50 * time.Millisecond)
		}
		return errors.New("the log trees of a new volume were not merged within a minute")
	})
}

func (d *daemon) whileMounted(ctx context.Context, cacheMiB int, fn func() error) error {
	if err := d.mount(ctx, cacheMiB); err != nil {
		return err
	}
	return errors.Join(fn(), d.umount())
}

// coldCommands get the program as $0, and the mount point as $1. The last one empties the volume.
var coldCommands = [...]struct{ name, script string }{
	{"find", `find "$1"`},
	{"du", `du -s "$1"`},
	{"walk-inodes", `"$0" walk-inodes -p "$1" -- meta_seq 0 -1`},
	{"rm -rf", `rm -rf "${1:?}"/dir*`},
}

// scanWaits has the waits of each of coldCommands in each round.
type scanWaits [len(coldCommands)][]float64

func (f *figures) coldScans(ctx context.Context, release *figures, shape string, files, dirFiles int) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	p, err := f.mergedVolume(ctx, &undo, files, dirFiles)
	if err != nil {
		return err
	}
	var ours, theirs scanWaits
	_, err = f.interleave(ctx, "cold scans, "+shape, 1,
		func(ctx context.Context) (sample, error) { return sample{}, f.scanCopy(ctx, *p.daemon, &ours) },
		func(ctx context.Context) (sample, error) { return sample{}, release.scanCopy(ctx, *p.daemon, &theirs) })
	if err != nil {
		return err
	}
	for i, c := range coldCommands {
		a, b := middle(ours[i]), middle(theirs[i])
		f.most(fmt.Sprintf("cold, %s, %s: waits", c.name, shape), bench.Number(a), bench.Number(b), a/b, 1.2, "").
			ratio(fmt.Sprintf("`%s`, %s", c.name, shape), "the waits of the release", "", ours[i], theirs[i])
	}
	return nil
}

// scanCopy copies a volume to devices with 1 ms of latency, and runs each command on a new mount.
func (f *figures) scanCopy(ctx context.Context, original daemon, waits *scanWaits) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	home, err := os.MkdirTemp(f.dir, "copy-")
	if err != nil {
		return err
	}
	undo.add(func() error { return os.RemoveAll(home) })
	if err := runCommand(ctx, "cp", "--sparse=always", original.meta, original.data, home); err != nil {
		return err
	}
	original.meta, original.data = filepath.Join(home, "meta"), filepath.Join(home, "data")
	d, disks, err := original.f.onSlowDisks(ctx, &undo, original, "--delay=1ms")
	if err != nil {
		return err
	}
	d.f = f
	for i, c := range coldCommands {
		if err := d.whileMounted(ctx, 0, func() error {
			quietErr := d.waitQuiet(ctx)
			before, beforeErr := measure.ReadWaits(disks)
			runErr := errors.Join(runCommand(ctx, "sh", "-c", c.script+" >/dev/null", f.Scoutfs, d.dir),
				d.waitQuiet(ctx))
			after, afterErr := measure.ReadWaits(disks)
			waits[i] = append(waits[i], float64(after-before))
			return errors.Join(quietErr, beforeErr, runErr, afterErr)
		}); err != nil {
			return err
		}
	}
	return nil
}

func (f *figures) coldLookups(ctx context.Context, release *figures, files int) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	p, err := f.mergedVolume(ctx, &undo, files, 1000)
	if err != nil {
		return err
	}
	if p.daemon, err = f.onLoops(ctx, &undo, *p.daemon); err != nil {
		return err
	}
	names := p.randomNames(rand.New(rand.NewPCG(1, 1)), files/80)
	with := func(program *figures) side {
		d := *p.daemon
		d.f = program
		return func(ctx context.Context) (s sample, err error) {
			err = d.whileMounted(ctx, coldCacheMiB, func() (err error) {
				if err = d.waitQuiet(ctx); err == nil {
					s, err = d.statCost(names)
				}
				return err
			})
			return s, err
		}
	}
	s, err := f.interleave(ctx, "cold lookups", 2, with(f), with(release))
	if err != nil {
		return err
	}
	a, b := median(s[0], cpuOf), median(s[1], cpuOf)
	f.most("cold, stat at random: daemon's CPU", bench.Number(a)+" us", bench.Number(b)+" us", a/b, 1.2, "").
		ratio("`stat` at random", "the CPU time of the release's daemon", " µs", each(s[0], cpuOf), each(s[1], cpuOf))
	a, b = median(s[0], readsOf), median(s[1], readsOf)
	f.most("cold, stat at random: blocks read", bench.Number(a), bench.Number(b), a/b, 1.05, "").
		ratio("`stat` at random", "the blocks that the release reads", "", each(s[0], readsOf), each(s[1], readsOf))
	return nil
}

func readsOf(s sample) float64 { return s.reads }

// statCost measures the rate of stats, and the daemon's CPU time and reads of blocks for each.
func (d *daemon) statCost(names []string) (s sample, err error) {
	note := func(sign float64) error {
		cpu, cpuErr := d.cpuTime()
		reads, readsErr := d.counter("block_cache_misses")
		s.cpu += sign * float64(cpu.Microseconds()) / float64(len(names))
		s.reads += sign * float64(reads) / float64(len(names))
		return errors.Join(cpuErr, readsErr)
	}
	if err := note(-1); err != nil {
		return s, err
	}
	s.rate, err = rateOfEach(d.dir, names, statAt)
	err = errors.Join(err, note(1))
	return s, err
}
