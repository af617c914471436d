// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"math/rand/v2"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/sparse"
	"scoutfs/archive/objects"
)

// drill restores a sample of files from each destination alone, as after the loss of the volume.
func (m *Tasks) drill(ctx context.Context, o Options, r *env.Report) error {
	dir, err := os.MkdirTemp(o.Dir, "scoutfs-drill")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	from := m.destinations.NewFetcher()
	defer from.Close()
	read := make(map[destination.Place]bool)
	for _, name := range m.dir.Policy().Names() {
		sample, err := m.sample(ctx, name, cmp.Or(o.Sample, 100), r)
		if err != nil {
			m.env.Fail(r, "a restore from a destination would fail", name, err)
		}
		for _, e := range sample {
			read[destination.PlaceOf(&e.Copies[0])] = true
			switch err := m.drillFile(ctx, from, filepath.Join(dir, "file"), e); {
			case err == nil:
				m.env.Count(r, e.Size)
			case errors.Is(err, objects.ErrCold), err == errNoRoom:
				m.env.Rare.Warn("drill", "the drill leaves out a file: check it with 'scoutfs archive verify'", "path", e.Path(), "err", err)
			case ctx.Err() == nil:
				m.env.Fail(r, "a restore from "+name+" would not bring a file back: run 'scoutfs archive verify'", e.Path(), err)
			}
		}
	}
	r.Objects = int64(len(read))
	return nil
}

// sample chooses n of the files that a destination should have. Each entry has one copy.
func (m *Tasks) sample(ctx context.Context, name string, n int, r *env.Report) (sample []*container.Entry, _ error) {
	s, err := m.destinations.Store(ctx, name)
	if err != nil {
		return nil, err
	}
	c, err := catalog.Load(ctx, m.env, map[string]destination.Store{name: s}, m.env.Volume.Fsid(), r)
	if err != nil {
		return nil, err
	}
	seen := 0
	err = c.Each(ctx, func(e *container.Entry) error {
		best := inode.CopyAt(e, name)
		if best == nil {
			return nil
		}
		e.Copies = []container.Copy{*best}
		if seen++; len(sample) < n {
			sample = append(sample, e)
		} else if i := rand.IntN(seen); i < n {
			sample[i] = e
		}
		return nil
	})
	slices.SortFunc(sample, func(x, y *container.Entry) int { return destination.Compare(&x.Copies[0], &y.Copies[0]) })
	return sample, err
}

var errNoRoom = fmt.Errorf("it would take more than half of the free space: %w", unix.ENOSPC)

// drillFile restores a file to path, and compares it with its checksum and, if that is online and unchanged, with the original.
func (m *Tasks) drillFile(ctx context.Context, from *destination.Fetcher, path string, e *container.Entry) error {
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	defer out.Close()
	var st unix.Statfs_t
	if unix.Statfs(path, &st) == nil && destination.StoredBytes(&e.Copies[0])/st.Bsize > int64(st.Bavail/2) {
		return errNoRoom
	}
	c := &e.Copies[0]
	if _, err := from.Read(ctx, out, c); err != nil {
		return err
	}
	m.env.Progress(c.Size)
	f, err := m.inodes.Examine(e.Ino, inode.Brief)
	if f == nil || f.Offline > 0 || f.Version != c.Version || f.Size != c.Size {
		return err
	}
	layout, err := m.inodes.Layout(f)
	if err == nil {
		f.Copies = e.Copies
		err = m.inodes.ReadOnline(ctx, sparse.Discard, f, layout, false)
	}
	return env.Ignore(err, unix.ESTALE)
}
