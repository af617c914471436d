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

// ring compares the ring with fio's.
func (f *figures) ring(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	file := filepath.Join(f.dir, "ring")
	size := int64(f.size(1024, 64)) << 20
	f.sizes("a file of %s MiB, and jobs of 1 s", int(size>>20))
	if err := bench.Layout(&bench.Job{Filename: file, Size: size}); err != nil {
		return err
	}
	undo.add(func() error { return os.Remove(file) })
	if err := f.ringOn(ctx, "ext4 file", file, size, ringJobs...); err != nil {
		return err
	}
	loop, detach, err := attachLoop(file)
	if err != nil {
		return err
	}
	undo.add(detach)
	if err := f.ringOn(ctx, "loop device", loop, size, ringJobs...); err != nil {
		return err
	}
	if loop, err = loopInMemory(&undo, size); err != nil {
		return err
	}
	return f.ringOn(ctx, "loop device in memory", loop, size, ringJob{"randread", "4k", 32})
}

// loopInMemory returns the fastest block device that every host has.
func loopInMemory(undo *cleanups, size int64) (dev string, _ error) {
	dir, err := os.MkdirTemp("/dev/shm", "figures-")
	if err != nil {
		return "", err
	}
	undo.add(func() error { return os.RemoveAll(dir) })
	file := filepath.Join(dir, "ring")
	if err := bench.Layout(&bench.Job{Filename: file, Size: size}); err != nil {
		return "", err
	}
	dev, detach, err := attachLoop(file)
	if err == nil {
		undo.add(detach)
	}
	return dev, err
}

// ringJob has the options of fio for one row.
type ringJob struct {
	rw, bs string
	depth  int
}

var ringJobs = []ringJob{
	{"randread", "4k", 1}, {"randread", "4k", 8}, {"randread", "4k", 32}, {"randread", "64k", 16},
	{"randwrite", "4k", 32}, {"write", "1m", 8},
}

func (f *figures) ringOn(ctx context.Context, where, path string, size int64, jobs ...ringJob) error {
	const runtime = "--runtime=1"
	for _, c := range jobs {
		args := []string{
			"--name=ring", "--filename=" + path, fmt.Sprint("--size=", size), "--rw=" + c.rw, "--bs=" + c.bs,
			fmt.Sprint("--iodepth=", c.depth), runtime, "--time_based",
		}
		what := fmt.Sprintf("ring, %s, %s %s depth %d", where, c.rw, c.bs, c.depth)
		batches := f.self(nil, append(slices.Clip(args), fmt.Sprint("--iodepth_batch=", c.depth))...)
		s, err := f.interleave(ctx, what, 1, f.self(nil, args...), f.fio(args...), batches)
		if err != nil {
			return err
		}
		rates := [2]float64{median(s[0], rateOf), median(s[1], rateOf)}
		// Two series of fio differ by some percent, and single rounds by a fifth.
		limit, mostCPU, mostAllocs := 0.85, 1.25, strayAllocs
		if c.bs == "1m" { // few requests share the start of the job, and Go's monitor thread
			mostCPU, mostAllocs = 2, 2*strayAllocs
		}
		if c.depth == 1 {
			limit = 0.75
		}
		title := fmt.Sprintf("%s, depth %d, %s", describeIO(c.rw, c.bs), c.depth, where)
		f.least(what+": rate", bench.Number(rates[0])+"/s", bench.Number(rates[1])+"/s", rates[0]/rates[1], limit, "").
			ratio(title, "the rate of fio", "/s", each(s[0], rateOf), each(s[1], rateOf))
		if c.depth > 1 {
			whole := median(s[2], rateOf)
			f.least(what+": rate in batches", bench.Number(whole)+"/s", bench.Number(rates[1])+"/s", whole/rates[1],
				limit, "").
				ratio(title+", in batches", "the rate of fio", "/s", each(s[2], rateOf), each(s[1], rateOf))
			cpu := [2]float64{median(s[0], cpuOf), median(s[1], cpuOf)}
			f.most(what+": CPU", bench.Number(cpu[0])+" us", bench.Number(cpu[1])+" us", cpu[0]/cpu[1], mostCPU, "").
				ratio(title, "the CPU time of fio", " µs", each(s[0], cpuOf), each(s[1], cpuOf))
		}
		f.most(what+": allocations", bench.Number(median(s[0], allocsOf)), "", median(s[0], allocsOf), mostAllocs, "").
			plain(title, "allocations for each request", each(s[0], allocsOf)...)
	}
	return nil
}
