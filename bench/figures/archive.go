// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/bench"
	"scoutfs/format"
)

// archive compares the archive's calls with writes and removals of the same files, and searches
// for one changed file among many.
func (f *figures) archive(ctx context.Context) error {
	d, err := f.newVolume()
	if err != nil {
		return err
	}
	many := f.size(10_000_000, 100_000)
	f.sizes("a volume with %s files", many)
	f.Progress(fmt.Sprintf("  archive, make %d files", many))
	if err := populate(ctx, d, many); err != nil {
		return err
	}
	if err := d.mount(ctx, 0); err != nil {
		return err
	}
	return errors.Join(f.changed(ctx, d, many), f.recalls(ctx, d), d.umount(), d.remove())
}

// recalls writes, releases, stages and removes files, some large and many small ones.
func (f *figures) recalls(ctx context.Context, d *daemon) error {
	for _, c := range []struct {
		what  string
		files int
		size  string
	}{{"of 128 MiB", 4, "128m"}, {"of 64 KiB", 2000, "64k"}} {
		c.files = f.size(c.files, max(c.files/20, 1))
		f.sizes("%s files "+c.what, c.files)
		on := func(op string) side {
			return f.self([]string{"taskset", "-c", "0"}, "--name="+op, "--ioengine=archive", "--op="+op,
				"--directory="+d.dir,
				fmt.Sprint("--nrfiles=", c.files), "--size="+c.size, "--bs=1m")
		}
		f.Progress("  archive, files " + c.what)
		var s [8][]sample
		for range f.Rounds { // always in this order: each step needs the files of the one before
			for i, op := range []string{"write", "unlink", "write", "release", "stage", "release", "stage", "unlink"} {
				x, err := on(op)(ctx)
				if err != nil {
					return fmt.Errorf("archive, files %s: %w", c.what, err)
				}
				s[i] = append(s[i], x)
			}
		}
		var rates [8]float64
		for i := range rates {
			rates[i] = 1e6 / median(s[i], latOf) // leaves out the time between calls
		}
		rounds := func(step int) []float64 { return each(s[step], func(s sample) float64 { return 1e6 / s.lat }) }
		f.least("stage against write, files "+c.what, bench.Number(rates[4])+"/s", bench.Number(rates[0])+"/s",
			rates[4]/rates[0], 0.8, "").
			ratio("stage files "+c.what, "the rate of writing them", " calls/s", rounds(4), rounds(0))
		// A release must open the file and free its blocks, which an unlink leaves to the
		// background.
		f.least("release against unlink, files "+c.what, bench.Number(rates[3])+"/s", bench.Number(rates[1])+"/s",
			rates[3]/rates[1], 0.2, "").
			ratio("release files "+c.what+" that were just written", "the rate of unlink", " calls/s",
				rounds(3), rounds(1))
		f.least("the same without pages in the kernel", bench.Number(rates[5])+"/s", bench.Number(rates[7])+"/s",
			rates[5]/rates[7], 0.2, "").
			ratio("release files "+c.what+" without cached pages", "the rate of unlink", " calls/s",
				rounds(5), rounds(7))
	}
	return nil
}

// changed measures how soon an agent that starts finds the only changed file, and how fast it
// reads the whole index.
func (f *figures) changed(ctx context.Context, d *daemon, files int) error {
	f.Progress("  archive, find a change")
	root, err := unix.Open(d.dir, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	var next format.IocWalkEntry
	found := make([]format.IocWalkEntry, 10000)
	for n := 1; n > 0 && err == nil; { // an agent has processed them all
		n, err = bench.WalkChanged(root, &next, found)
	}
	if err = errors.Join(err, unix.Close(root)); err != nil {
		return err
	}
	var times []sample
	for i := range f.Rounds {
		name := filepath.Join(d.dir, fmt.Sprint("changed", i))
		if err := errors.Join(os.WriteFile(name, []byte("new"), 0o600), syncFile(name)); err != nil {
			return err
		}
		if err := errors.Join(d.umount(), d.mount(ctx, 0)); err != nil { // empties the caches
			return err
		}
		start := time.Now()
		fd, err := unix.Open(d.dir, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		for n := 0; n == 0 && err == nil; {
			n, err = bench.WalkChanged(fd, &next, found[:1])
		}
		times = append(times, sample{lat: us(time.Since(start)) / 1e3})
		if err = errors.Join(err, unix.Close(fd)); err != nil {
			return err
		}
	}
	f.most(fmt.Sprintf("a changed file among %d is found", files), bench.Number(median(times, latOf))+" ms",
		"", median(times, latOf), 100, " ms").
		plain("find the only changed file on a new mount", "ms", each(times, latOf)...)
	s, err := f.interleave(ctx, "archive, walk", 1,
		f.self(nil, "--name=walk", "--ioengine=archive", "--op=walk", "--directory="+d.dir, "--bs=256k"))
	if err != nil {
		return err
	}
	f.least(fmt.Sprintf("walk of the index of %d files", files), bench.Number(median(s[0], rateOf))+"/s",
		"", median(s[0], rateOf), 1e6, "/s").
		plain("read the whole index by ioctl", "entries a second", each(s[0], rateOf)...)
	return nil
}

func syncFile(path string) error {
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fsync(fd), unix.Close(fd))
}
