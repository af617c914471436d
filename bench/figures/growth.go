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
)

// population is a volume with the files of [populateDirs].
type population struct {
	*daemon
	files, dirFiles int
}

func (p *population) dirs() int { return p.files / p.dirFiles }

// rateIn measures a call on all files of directory n.
func (p *population) rateIn(n int, call nameCall) (float64, error) {
	return rateOfEach(filepath.Join(p.dir, fmt.Sprint("dir0.", n)), fileNames(n*p.dirFiles, p.dirFiles), call)
}

// sweep is a load that takes another directory in each round, spread over the volume. Sweeps
// that begin at 0 and at 1 share no directory.
func (p *population) sweep(next, rounds int, call nameCall) load {
	return func(context.Context, string) (float64, error) {
		n := next
		next += p.dirs() / rounds
		return p.rateIn(n, call)
	}
}

// randomNames returns the paths of files of the whole volume.
func (p *population) randomNames(rng *rand.Rand, count int) []string {
	names := make([]string, count)
	for i := range names {
		n := rng.IntN(p.files)
		names[i] = fmt.Sprintf("dir0.%d/f%07d", n/p.dirFiles, n)
	}
	return names
}

// growth compares a mount of a large volume with one of a small volume, and measures what a
// daemon of the large one needs.
func (f *figures) growth(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	large, small := &population{files: f.size(10_000_000, 200_000)}, &population{files: f.size(100_000, 10_000)}
	f.sizes("a large volume with %s files, and a small one with %s", large.files, small.files)
	both := []*population{large, small}
	for _, p := range both {
		p.dirFiles = max(small.files/max(2*f.Rounds, 10), 1)
		if p.daemon, err = f.loopVolume(ctx, &undo, sparseData, p.files, p.dirFiles); err != nil {
			return err
		}
	}
	large.run = filepath.Join(filepath.Dir(large.dir), "run") // the daemon's counters are read there
	large.flags = []string{"--run-dir=" + large.run}
	if err := f.inodeMemory(ctx, large); err != nil {
		return err
	}
	for _, p := range both {
		if err := p.mount(ctx, 0); err != nil {
			return err
		}
		undo.add(p.umount)
	}
	if err := f.idleCost(ctx, large); err != nil {
		return err
	}
	l := f.newLoads(large.daemon, small.daemon)
	if err := f.lookupReads(ctx, large, l); err != nil {
		return err
	}
	for _, p := range both { // lookups and log merges have filled the caches
		if err := errors.Join(p.umount(), p.mount(ctx, 0)); err != nil {
			return err
		}
	}
	for _, r := range []struct {
		what         string
		goal         float64
		large, small load
	}{
		{"cold lookup, a directory at a time", 0.8, large.sweep(0, f.Rounds, statAt), small.sweep(0, f.Rounds, statAt)},
		{"create", 0.9, l.create(0), l.create(0)},
		{"unlink", 0.9, large.sweep(1, f.Rounds, unlinkAt), small.sweep(1, f.Rounds, unlinkAt)},
	} {
		s, err := f.interleave(ctx, "growth, "+r.what, 1, l.on(large.dir, r.large), l.on(small.dir, r.small))
		if err != nil {
			return err
		}
		a, b := median(s[0], rateOf), median(s[1], rateOf)
		f.least(fmt.Sprintf("growth, %s, %d files against %d", r.what, large.files, small.files), bench.Number(a)+"/s",
			bench.Number(b)+"/s", a/b, r.goal, "").
			ratio(r.what+", on the large volume", "the rate on the small volume", "/s", each(s[0], rateOf),
				each(s[1], rateOf))
	}
	return nil
}

// lookupReads counts the blocks that a random lookup reads. It needs a leaf for the name and one
// for the inode, however large the volume is. The goal leaves a tenth more for their parents.
func (f *figures) lookupReads(ctx context.Context, p *population, l *loads) error {
	for n := range p.dirs() { // otherwise many paths would need two lookups
		if _, err := os.Stat(filepath.Join(p.dir, fmt.Sprint("dir0.", n))); err != nil {
			return err
		}
	}
	rng := rand.New(rand.NewPCG(1, 1))
	s, err := f.interleave(ctx, "growth, lookup, at random", 1, func(context.Context) (sample, error) {
		return p.statCost(p.randomNames(rng, l.files/5))
	})
	if err != nil {
		return err
	}
	reads := median(s[0], readsOf)
	f.most("growth, lookup, at random: blocks read", bench.Number(reads), "", reads, 2.2, "").
		plain("lookup, at random, on the large volume", "blocks read", each(s[0], readsOf)...)
	return nil
}

// inodeMemory measures how the daemon grows with the inodes that the kernel caches. Small caches
// of blocks and items, which the first fifth of the files fills, keep those out of the figure.
func (f *figures) inodeMemory(ctx context.Context, p *population) (err error) {
	f.Progress("  growth, memory of an inode")
	const cacheMiB = 16
	if err := p.mount(ctx, cacheMiB); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.umount()) }()
	if err := p.waitQuiet(ctx); err != nil { // the first log merge needs memory too
		return err
	}
	dirs := min(p.files, 1_000_000) / p.dirFiles
	mib := make([]float64, dirs)
	for n := range dirs {
		if _, err := p.rateIn(n, statAt); err != nil {
			return err
		}
		if mib[n], err = resident(p.pid); err != nil {
			return err
		}
	}
	first, last := dirs/5, dirs-1
	perInode := (mib[last] - mib[first]) * (1 << 20) / float64((last-first)*p.dirFiles)
	f.most("growth, daemon's memory for an inode that the kernel caches", bench.Number(perInode)+" B",
		"", perInode, 400, " B").
		plain("memory of the daemon for each inode that the kernel caches", "bytes")
	return nil
}

// idleCost measures a daemon that has got no request since it started.
func (f *figures) idleCost(ctx context.Context, p *population) error {
	f.Progress("  growth, idle daemon")
	period := 20 * time.Second // two commit intervals
	if f.Short {
		period = 2 * time.Second
	}
	for range 3 { // a new mount first merges the log trees that earlier ones have left
		waitIdle(ctx)
		if err := p.waitQuiet(ctx); err != nil {
			return err
		}
	}
	share, err := p.cpuShare(ctx, period)
	if err != nil {
		return err
	}
	mib, err := resident(p.pid)
	if err != nil {
		return err
	}
	f.most("growth, idle daemon: memory", bench.Number(mib)+" MiB", "", mib, 60, " MiB").
		plain("memory of an idle leader of the large volume", "MiB")
	// Most of this time is the cost of waking up for timers, such as ten heartbeats a second.
	f.most("growth, idle daemon: share of a CPU", bench.Number(100*share)+" %", "", 100*share, 1, " %").
		plain("CPU time of an idle leader", "% of one core")
	return nil
}
