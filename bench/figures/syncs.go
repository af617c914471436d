// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"scoutfs/bench"

	"golang.org/x/sys/unix"
)

const arrayDelay = "--delay=1ms"

// syncs compares small synced writes with ext4 on devices with latency, as a SAN has.
func (f *figures) syncs(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	mounts, err := f.slowCluster(ctx, &undo, 2, arrayDelay)
	if err != nil {
		return err
	}
	ext4, err := f.slowExt4(ctx, &undo, arrayDelay)
	if err != nil {
		return err
	}
	l := f.newLoads(mounts...)
	f.sizes("devices with 1 ms of latency, also for a flush, and %s ms for each load", int(l.runtime.Milliseconds()))
	for _, r := range []struct {
		what string
		goal float64
		load load
	}{
		{"append 4 KiB, then fsync", 2, l.appendAndSync},
		{"overwrite 4 KiB, then fdatasync", 0.5, l.overwriteAndSync},
		{"create and fsync", 2, l.sideBySide(1, createAndSync)},
		{"create and fsync by 8 threads", 1.7, l.sideBySide(8, slices.Repeat([]writer{createAndSync}, 8)...)},
	} {
		s, err := f.interleave(ctx, "syncs, "+r.what, 1,
			l.on(mounts[0].dir, r.load), l.on(mounts[1].dir, r.load), l.on(ext4, r.load))
		if err != nil {
			return err
		}
		for i, where := range places {
			f.rates(r.what+where, "ext4", "/s", r.goal, s[i], s[2])
		}
	}
	for i, where := range places {
		if err := f.besideSyncs(ctx, l, mounts[i].dir, where); err != nil {
			return err
		}
	}
	return nil
}

var places = []string{", on the leader", ", on another mount"}

// besideSyncs measures how a program that syncs and one that does not share a mount.
func (f *figures) besideSyncs(ctx context.Context, l *loads, mount, where string) error {
	s, err := f.interleave(ctx, "syncs, several programs"+where, 1,
		l.on(mount, l.sideBySide(1, createOnly, appendThenSync)), l.on(mount, l.sideBySide(1, createOnly)),
		l.on(mount, l.sideBySide(1, appendThenSync, createOnly)), l.on(mount, l.sideBySide(1, appendThenSync)))
	if err != nil {
		return err
	}
	f.rates("new files beside a loop of fsync"+where, "the same alone", "/s", 0.4, s[0], s[1])
	f.rates("a loop of fsync beside new files"+where, "the same alone", "/s", 0.3, s[2], s[3])
	return nil
}

// writer is one step of a thread in its own directory: it writes 4 KiB to a file.
type writer struct{ isNewFile, syncs bool }

var (
	createOnly     = writer{isNewFile: true}
	createAndSync  = writer{isNewFile: true, syncs: true}
	appendThenSync = writer{syncs: true}
)

func (p writer) step(dir string, n int, data []byte) error {
	if !p.isNewFile {
		n = 0
	}
	return bench.WithFile(filepath.Join(dir, strconv.Itoa(n)), unix.O_CREAT|unix.O_WRONLY|unix.O_APPEND,
		func(fd int) error {
			if err := writeAll(fd, data); err != nil || !p.syncs {
				return err
			}
			return unix.Fsync(fd)
		})
}

// sideBySide runs some programs at once. Its rate is that of the first counted ones together.
func (l *loads) sideBySide(counted int, programs ...writer) load {
	return func(_ context.Context, root string) (float64, error) {
		// With fewer Ps, each call would wait until the runtime takes the P of a blocked one.
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(len(programs), runtime.NumCPU())))
		steps, errs := make([]int, len(programs)), make([]error, len(programs))
		data, start := noise(4096), time.Now()
		var threads sync.WaitGroup
		for i, p := range programs {
			threads.Go(func() {
				var dir string
				dir, errs[i] = os.MkdirTemp(root, "")
				for ; errs[i] == nil && (steps[i] == 0 || time.Since(start) < l.runtime); steps[i]++ {
					errs[i] = p.step(dir, steps[i], data)
				}
			})
		}
		threads.Wait()
		total := 0
		for _, n := range steps[:counted] {
			total += n
		}
		return float64(total) / time.Since(start).Seconds(), errors.Join(errs...)
	}
}

// slowExt4 mounts a new ext4 on a device of the command slowdisk.
func (f *figures) slowExt4(ctx context.Context, undo *cleanups, flags ...string) (dir string, err error) {
	if dir, err = os.MkdirTemp(f.dir, "ext4-"); err != nil {
		return "", err
	}
	image := dir + ".img"
	if err := bench.Sparse(image, 1<<30); err != nil {
		return "", err
	}
	disks, err := f.serve(dir+".slow", "slowdisk", append(flags, image)...)
	if err != nil {
		return "", err
	}
	undo.add(disks.close)
	return dir, ext4On(ctx, undo, filepath.Join(disks.dir, filepath.Base(image)), dir)
}
