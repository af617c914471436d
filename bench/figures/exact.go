// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"scoutfs/bench"

	"golang.org/x/sys/unix"
)

// exact measures what it costs that all mounts see the same bytes, sizes and file locks.
func (f *figures) exact(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	var mounts []*daemon
	for _, options := range []string{"", ",nopagecache", ",locks=local"} {
		d, err := f.mountOnLoops(ctx, &undo, options)
		if err != nil {
			return err
		}
		mounts = append(mounts, d)
	}
	pair, err := f.slowCluster(ctx, &undo, 2)
	if err != nil {
		return err
	}
	l, usual, uncached, local := f.newLoads(append(mounts, pair...)...), mounts[0].dir, mounts[1].dir, mounts[2].dir
	f.sizes("%s ms for each load", int(l.runtime.Milliseconds()))
	for _, r := range []struct {
		what, against string
		exact, other  side
	}{
		{"read 4 KiB again with `nopagecache`", "the page cache",
			l.on(uncached, l.reread(4096)), l.on(usual, l.reread(4096))},
		{"read 1 MiB again with `nopagecache`", "the page cache",
			l.on(uncached, l.reread(1<<20)), l.on(usual, l.reread(1<<20))},
		{"open and close a file", "`locks=local`", l.on(usual, l.reopen), l.on(local, l.reopen)},
		{"append 4 KiB to a file that another mount has open", "a file that is open on one mount",
			l.on(pair[0].dir, l.appendOpenOn(pair[1].dir)), l.on(pair[0].dir, l.appendOpenOn(pair[0].dir))},
	} {
		s, err := f.interleave(ctx, r.what, 1, r.exact, r.other)
		if err != nil {
			return err
		}
		f.rates(r.what, r.against, "/s", noGoal, s[0], s[1])
	}
	return nil
}

// noGoal is the least value of a figure that only informs.
const noGoal = 0

// sampleName is the name of the file of [withSample].
const sampleName = "sample"

// withSample runs a measurement on an open file of some size, which is new and durable.
func withSample(root string, size, flags int, measure func(fd int) (float64, error)) (rate float64, err error) {
	path := filepath.Join(root, sampleName)
	if err := errors.Join(os.WriteFile(path, noise(size), 0o644), syncAll(root)); err != nil {
		return 0, err
	}
	err = bench.WithFile(path, flags, func(fd int) (err error) {
		rate, err = measure(fd)
		return err
	})
	return rate, errors.Join(err, os.Remove(path))
}

func (l *loads) reread(size int) load {
	buf := make([]byte, size)
	return func(_ context.Context, root string) (float64, error) {
		return withSample(root, size, unix.O_RDONLY, func(fd int) (float64, error) {
			return l.repeat(func() error {
				_, err := unix.Pread(fd, buf, 0)
				return err
			})
		})
	}
}

func (l *loads) reopen(_ context.Context, root string) (float64, error) {
	path := filepath.Join(root, sampleName)
	return withSample(root, 0, unix.O_RDONLY, func(int) (float64, error) {
		return l.repeat(func() error { return bench.WithFile(path, unix.O_RDONLY, func(int) error { return nil }) })
	})
}

// appendOpenOn appends to a file that is also open on the mount at other.
func (l *loads) appendOpenOn(other string) load {
	data := noise(4096)
	return func(_ context.Context, root string) (float64, error) {
		return withSample(root, len(data), unix.O_WRONLY|unix.O_APPEND, func(fd int) (float64, error) {
			there, err := os.Open(filepath.Join(other, sampleName))
			if err != nil {
				return 0, err
			}
			defer there.Close()
			return l.repeat(func() error { return writeAll(fd, data) })
		})
	}
}
