// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/objects"
	"scoutfs/internal/base/spill"
)

// drill restores a sample of files from each destination alone, as after the loss of the volume.
func (m *Tasks) drill(ctx context.Context, o Options, r *env.Report) error {
	var probe *os.File
	dir, err := spill.TempDir(o.Dir, m.env.Spill.Avoid)
	if err == nil {
		probe, err = spill.CreateTemp(dir)
	}
	if err != nil {
		return fmt.Errorf("make a temporary file: name another directory with --dir: %w", err)
	}
	probe.Close()
	ctx = sealed.Fresh(ctx)
	m.eachDestination(func(_ int, name string) { m.drillFrom(ctx, name, dir, cmp.Or(o.Sample, 100), r) })
	return nil
}

// drillFrom restores n files from one destination, one after the other, into dir.
func (m *Tasks) drillFrom(ctx context.Context, name, dir string, n int, r *env.Report) {
	sample, err := m.sample(ctx, name, dir, n, r)
	if err != nil {
		m.env.Fail(r, "a restore from a destination would fail", name, err)
	}
	from := m.destinations.NewFetcher()
	defer from.Close()
	read := make(map[string]bool)
	for _, e := range sample {
		read[e.Copies[0].Object] = true
		err := m.drillFile(ctx, from, dir, e)
		switch {
		case err == nil:
			m.env.Count(r, e.Size)
		case errors.Is(err, objects.ErrCold), err == errNoRoom:
			m.env.Rare.Warn("drill", "the drill leaves out a file: check it with 'scoutfs archive verify'",
				"path", e.Path(), "err", err)
		case err == inode.ErrDiffers:
			m.env.Fail(r, "a file is damaged", e.Path(), err)
		case ctx.Err() == nil:
			m.env.Fail(r, "a restore from "+name+" would not bring a file back: run 'scoutfs archive verify'",
				e.Path(), err)
		}
		if ctx.Err() != nil || errors.Is(err, destination.ErrStalled) {
			break
		}
	}
	m.env.Add(r, env.Report{Objects: int64(len(read))})
}

// sample chooses n of the files that a destination should have. Each entry has one copy.
func (m *Tasks) sample(
	ctx context.Context, name, dir string, n int, r *env.Report,
) (sample []*container.Entry, _ error) {
	s, err := m.destinations.Store(ctx, name)
	if err != nil {
		return nil, err
	}
	if s.Form().Encrypt { // a restore starts with this record
		if _, _, err := s.Owner(ctx); err != nil {
			return nil, err
		}
	}
	scope := catalog.Scope{OnlyFiles: true, TempDir: dir}
	c, err := catalog.Load(ctx, m.env, map[string]destination.Store{name: s}, m.env.Volume.Fsid(), scope, r)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	seen := 0
	err = c.EachFile(ctx, func(e *container.Entry) error {
		best := inode.CopyAt(e, name)
		if best == nil {
			return nil
		}
		e.Copies, e.Xattrs = []container.Copy{*best}, nil // xattrs may take 16 MiB
		e.Links = slices.Clone(e.Links[:min(len(e.Links), 1)])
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

var errNoRoom = fmt.Errorf("it would take too much of the free space: %w", unix.ENOSPC)

// drillFile restores a file into dir and compares it with its checksum. If the original is online
// and unchanged, it compares that too, and marks it if it differs.
func (m *Tasks) drillFile(ctx context.Context, from *destination.Fetcher, dir string, e *container.Entry) error {
	out, err := spill.CreateTemp(dir)
	if err != nil {
		return err
	}
	defer out.Close()
	c := &e.Copies[0]
	var st unix.Statfs_t
	shares := uint64(2 * max(len(m.dir.Policy().Destinations), 1)) // all destinations together take half
	if unix.Fstatfs(int(out.Fd()), &st) == nil && destination.StoredBytes(c)/st.Bsize > int64(st.Bavail/shares) {
		return errNoRoom
	}
	// The ranges of a sparse file go one after the other: the file system may not allow its size.
	packed := layout.WriterFunc(func(b []byte, _ int64) error { _, err := out.Write(b); return err })
	if _, err := from.Read(ctx, packed, c); err != nil {
		return err
	}
	m.env.Progress(c.Size)
	f, err := m.inodes.Examine(e.Ino, inode.Brief)
	if f == nil || f.Version != c.Version || f.Size != c.Size || !m.canScrub(f) {
		return err
	}
	for _, known := range m.sources(f) {
		if known.IsSparse() == c.IsSparse() && known.Sum != c.Sum {
			return errDissents
		}
	}
	err = m.compareOnline(ctx, f, func(int) error { return nil })
	if errors.Is(err, unix.EIO) {
		return env.First(m.markDiffers(f, true), inode.ErrDiffers)
	}
	return env.Ignore(err, unix.ESTALE)
}
