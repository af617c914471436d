// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"scoutfs/bench"
)

// withBoth mounts the null file system and a new volume, and runs fn.
func (f *figures) withBoth(ctx context.Context, fn func(null *servedMount, d *daemon) error) (err error) {
	n, err := f.mountNull()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.close()) }()
	d, err := f.newVolume()
	if err != nil {
		return err
	}
	if err := d.mount(ctx, 0); err != nil {
		return err
	}
	return errors.Join(fn(n, d), d.umount(), d.remove())
}

// fuse compares metadata operations with those of the null file system. The client stays on one
// CPU: otherwise the scheduler chooses where it wakes up after each call, which costs more than
// the measured difference.
func (f *figures) fuse(ctx context.Context) error {
	files := f.size(20000, 1000)
	f.sizes("three jobs of %s files in each round", files)
	return f.withBoth(ctx, func(n *servedMount, d *daemon) error {
		round := map[string]int{}
		// Each round of create makes the files of a job in a new directory, which the other
		// operations then use.
		on := func(dir, op string) side {
			return func(ctx context.Context) (sample, error) {
				key := dir + op
				at := filepath.Join(dir, fmt.Sprint("round", round[key]))
				round[key]++
				if err := os.MkdirAll(at, 0o755); err != nil {
					return sample{}, err
				}
				return f.self([]string{"taskset", "-c", "0"}, "--name="+op, "--ioengine=path", "--op="+op,
					"--directory="+at, fmt.Sprint("--nrfiles=", files))(ctx)
			}
		}
		for _, op := range []string{"create", "stat", "lookup", "readdir"} {
			s, err := f.interleave(ctx, "FUSE, "+op, 3, on(d.dir, op), on(n.dir, op))
			if err != nil {
				return err
			}
			rates := [2]float64{median(s[0], rateOf), median(s[1], rateOf)}
			f.least("FUSE, "+op+" against null", bench.Number(rates[0])+"/s", bench.Number(rates[1])+"/s",
				rates[0]/rates[1], 0.55, "").
				ratio(op, "the rate of the null server", "/s", each(s[0], rateOf), each(s[1], rateOf))
		}
		return nil
	})
}

// data compares reads and writes with the sum of the null file system's and the
// device's.
func (f *figures) data(ctx context.Context) error {
	const runtime = "--runtime=1"
	size := int64(f.size(1024, 64)) << 20
	f.sizes("a file of %s MiB, and two jobs of 1 s in each round", int(size>>20))
	device := filepath.Join(f.dir, "device")
	if err := bench.Layout(&bench.Job{Filename: device, Size: size}); err != nil {
		return err
	}
	return errors.Join(f.withBoth(ctx, func(n *servedMount, d *daemon) error {
		// fio is the client of both mounts: the scheduler of a Go program would add time to long
		// system calls, but not to short ones.
		client := []string{"fio", "--ioengine=psync", "--direct=1", "--thread", "--output-format=json"}
		for _, dir := range []string{n.dir, d.dir} { // lays the files out
			if _, err := f.self(nil, "--name=layout", "--ioengine=path", "--op=read", "--bs=1m", "--runtime=0.1",
				fmt.Sprint("--size=", size), "--directory="+dir)(ctx); err != nil {
				return err
			}
		}
		for _, c := range []struct {
			op, bs string
			goal   float64 // waking a thread on an idle core takes about as long as a small request
		}{
			{"randread", "4k", 2}, {"read", "1m", 1.25}, {"randwrite", "4k", 2}, {"write", "1m", 1.25},
		} {
			what := fmt.Sprintf("data, %s %s", c.op, c.bs)
			common := []string{
				"--name=data", "--rw=" + c.op, "--bs=" + c.bs, fmt.Sprint("--size=", size), runtime, "--time_based",
			}
			path := func(dir string) side {
				argv := slices.Concat(client, common, []string{"--filename=" + filepath.Join(dir, "data0")})
				return func(ctx context.Context) (sample, error) { return runForJSON(ctx, argv) }
			}
			s, err := f.interleave(ctx, what, 2, path(d.dir), path(n.dir),
				f.fio(append(common, "--filename="+device)...))
			if err != nil {
				return err
			}
			ours, null, dev := median(s[0], latOf), median(s[1], latOf), median(s[2], latOf)
			f.most(what+", time against null + device", bench.Number(ours)+" us",
				bench.Number(null)+" + "+bench.Number(dev)+" us",
				ours/(null+dev), c.goal, "").
				ratio(describeIO(c.op, c.bs), "the time of the null server and the device in series", " µs",
					each(s[0], latOf), added(s[1], s[2], 1, latOf))
		}
		return nil
	}), os.Remove(device))
}

// memory walks many files with small caches.
func (f *figures) memory(ctx context.Context) error {
	const budget = 64 // MiB
	files := f.size(1_000_000, 20_000)
	f.sizes("%s files, and `--cache-size=%s`", files, budget)
	f.part.Rounds = 1
	d, err := f.newVolume()
	if err != nil {
		return err
	}
	f.Progress(fmt.Sprintf("  memory, make %d files", files))
	if err := populate(ctx, d, files); err != nil {
		return err
	}
	if err := d.mount(ctx, budget); err != nil {
		return err
	}
	return errors.Join(f.walk(ctx, d, files, budget), d.umount(), d.remove())
}

func (f *figures) walk(ctx context.Context, d *daemon, files int, budget float64) error {
	waitIdle(ctx)
	idle, err := resident(d.pid)
	if err != nil {
		return err
	}
	f.most("memory of an idle daemon", bench.Number(idle)+" MiB", "", idle, 80, " MiB").
		plain("memory of the daemon before the walk", "MiB")
	for _, op := range []string{"readdir", "lookup"} {
		f.Progress("  memory, " + op)
		if _, err := f.self(nil, "--name="+op, "--ioengine=path", "--op="+op, "--directory="+d.dir,
			fmt.Sprint("--nrfiles=", files))(ctx); err != nil {
			return err
		}
	}
	most, err := peakResident(d.pid)
	if err != nil {
		return err
	}
	f.most(fmt.Sprintf("memory after walking %d files with %g MiB of caches, less idle, against these", files, budget),
		bench.Number(most-idle)+" MiB", bench.Number(budget)+" MiB", (most-idle)/budget, 1.2, "").
		ratio("greatest growth of the daemon during the walk", "the size of the caches", " MiB", []float64{most - idle},
			[]float64{budget})
	return nil
}

// populate makes files on a volume that is not mounted, where jobs of the path engine expect
// them.
func populate(ctx context.Context, d *daemon, files int) error {
	return bench.Populate(ctx, d.meta, d.data, files, bench.DefaultJob().DirFiles)
}
