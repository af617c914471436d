// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/bench"
	"scoutfs/bench/measure"
)

// requests compares programs that make many small calls with the last release.
func (f *figures) requests(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	if err := f.openToUser(&undo); err != nil {
		return err
	}
	old := f.release()
	if old == nil {
		return nil
	}
	var mounts []*daemon
	for _, m := range []struct {
		by      *figures
		options string
	}{{f, ""}, {f, ",locks=local"}, {old, ""}} {
		d, err := m.by.mountOnLoops(ctx, &undo, m.options)
		if err != nil {
			return err
		}
		mounts = append(mounts, d)
	}
	l, ours, local, release := f.newLoads(mounts...), mounts[0].dir, mounts[1].dir, mounts[2].dir
	f.sizes("%s files for calls on names, and a tree of %s files for the counts", l.files, countedFiles)
	if err := f.requestCounts(ctx, ours, release); err != nil {
		return err
	}
	for _, r := range []posixRow{{name: "smallfiles", load: l.create(4096)}, {name: "tar", load: l.untar}} {
		s, err := f.interleave(ctx, r.name, 1, l.on(ours, r.load), l.on(local, r.load), l.on(release, r.load))
		if err != nil {
			return err
		}
		f.rates(posixTitles[r.name], "the release", "/s", 0.9, s[0], s[2])
		f.rates(posixTitles[r.name]+", with `locks=local`", "the release", "/s", 0.9, s[1], s[2])
	}
	return nil
}

// The size of the tree whose requests are counted. See [sourceTar].
const (
	countedFiles   = 1600
	countedEntries = countedFiles + countedFiles/16
)

// requestCounts counts the requests of some programs on two mounts.
func (f *figures) requestCounts(ctx context.Context, ours, release string) (err error) {
	archive, tracefs := filepath.Join(f.dir, "counted.tar"), filepath.Join(f.dir, "tracefs")
	if err := errors.Join(sourceTar(archive, countedFiles), os.Mkdir(tracefs, 0o755)); err != nil {
		return err
	}
	for _, dir := range []*string{&ours, &release} {
		*dir, err = makeHome(*dir, "home")
		if err := errors.Join(err, runCommand(ctx, asUser("tar", "-xf", archive, "-C", *dir)...)); err != nil {
			return err
		}
	}
	trace, err := measure.OpenTrace(tracefs)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, trace.Close()) }()
	program := func(argv ...string) func(string) error {
		return func(root string) error { return runCommand(ctx, asUser(append(argv, root)...)...) }
	}
	for _, r := range []struct {
		what, unit string
		per, goal  float64
		run        func(root string) error
	}{
		{"`ls -lR`, repeated", "requests for each entry", countedEntries, 1.2, program("ls", "-lR")},
		{"`find`, repeated", "requests for each entry", countedEntries, 0.1, program("find")},
		{"write 1 MiB in lines through a buffer of `st_blksize`", "requests", 1, 16, writeLines},
	} {
		s, err := f.interleave(ctx, r.what, 1, secondRun(trace, ours, r.run), secondRun(trace, release, r.run))
		if err != nil {
			return err
		}
		count := func(s sample) float64 { return 1 / s.rate / r.per }
		a, b := median(s[0], count), median(s[1], count)
		row := f.most(r.what+": "+r.unit, bench.Number(a), bench.Number(b), a, r.goal, "")
		row.plain(r.what, r.unit, each(s[0], count)...)
		row.json.Detail = "the release needs " + measure.Rounded(b)
	}
	return nil
}

// secondRun is a side that runs a program twice. Its rate is the inverse of the second run's
// requests.
func secondRun(trace *measure.Trace, root string, run func(root string) error) side {
	return func(context.Context) (sample, error) {
		if err := errors.Join(trace.Follow(root), run(root)); err != nil {
			return sample{}, err
		}
		counts, err := trace.Count(func() error { return run(root) })
		sum := 0
		for _, n := range counts {
			sum += n
		}
		return sample{rate: 1 / float64(sum)}, err
	}
}

// writeLines writes a new file as Python does: each call has the lines that fit in its buffer.
func writeLines(root string) error {
	const line = 100
	return bench.WithFile(filepath.Join(root, rand.Text()), unix.O_CREAT|unix.O_WRONLY, func(fd int) error {
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return err
		}
		for part := range slices.Chunk(noise(1<<20), int(st.Blksize)/line*line) {
			if err := writeAll(fd, part); err != nil {
				return err
			}
		}
		return nil
	})
}
