// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/copier"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/format"
)

// dump writes all names and attributes to each destination that works. It also queues files whose rule has changed without
// a change of their own: by their age, or by the rename of a directory.
func (m *Tasks) dump(ctx context.Context, r *env.Report) (*catalog.Summary, error) {
	stores := make(map[string]destination.Store)
	for _, name := range m.dir.Policy().Names() {
		if s, err := m.destinations.Own(ctx, name); err != nil {
			m.env.Fail(r, "a destination gets no dump", name, err)
		} else {
			stores[name] = s
		}
	}
	return m.dumpTo(ctx, stores, r)
}

func (m *Tasks) dumpTo(ctx context.Context, stores map[string]destination.Store, r *env.Report) (*catalog.Summary, error) {
	if len(stores) == 0 {
		return nil, fmt.Errorf("no destination can take a dump: %w", unix.EIO)
	}
	if err := m.worker.CatchUp(ctx); err != nil {
		return nil, err
	}
	seq, err := m.env.Volume.StableSeq()
	if err != nil {
		return nil, err
	}
	sum := &catalog.Summary{ID: m.env.NewID(), Fsid: container.Sum(m.env.Volume.Fsid()), Seq: seq, Start: m.env.Now(), Policy: m.dir.Policy().Text, Live: map[string]map[string]int64{}}
	var outs []io.Writer
	ends := make(map[string]func(error) error)
	for name, s := range stores {
		w, end := s.Create(ctx, destination.DumpsPrefix+sum.ID+catalog.EntriesSuffix, -1)
		ends[name] = end
		outs = append(outs, env.WriterFunc(func(b []byte) (int, error) { _, _ = w.Write(b); return len(b), nil })) // end has the error
	}
	err = m.writeEntries(ctx, io.MultiWriter(outs...), sum, r)
	for name, s := range stores {
		failure := ends[name](err)
		if failure == nil { // a repack deletes older dumps, and objects with names, on the strength of this one
			failure = catalog.ReadDump(ctx, s, sum, func(*container.Entry) error { return nil })
		}
		if failure == nil {
			failure = s.PutJSON(ctx, destination.DumpsPrefix+sum.ID+catalog.SummarySuffix, sum)
		}
		if failure == nil {
			r.Objects++
		} else if err == nil {
			m.env.Fail(r, "a destination gets no dump", name, failure)
		}
	}
	return sum, err
}

func (m *Tasks) writeEntries(ctx context.Context, w io.Writer, sum *catalog.Summary, r *env.Report) error {
	z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		return err
	}
	lines, before := json.NewEncoder(z), r.Failed
	var stale []format.Ino
	err = walk{Tasks: m, detail: inode.Whole, report: r, visit: func(f *inode.File) error {
		if m.inodes.HasStaleTotals(f) {
			stale = append(stale, f.Ino)
		}
		if len(f.Copies) == 0 && len(copier.WantedCopies(m.dir.Policy(), f)) == 0 {
			return nil
		}
		for _, c := range f.Copies {
			if sum.Live[c.Destination] == nil {
				sum.Live[c.Destination] = make(map[string]int64)
			}
			live := sum.Live[c.Destination]
			live[c.Object] = env.SumOf(live[c.Object], env.SumOf(cmp.Or(destination.StoredBytes(&c), c.Size), overhead(&f.Entry)))
		}
		sum.Entries++
		m.env.Count(r, f.Size)
		m.env.Progress(f.Size)
		return lines.Encode(&f.Entry)
	}}.run(ctx)
	sum.Missing = r.Failed - before
	return env.First(err, z.Close(), m.copier.Queue(stale))
}

// TakeOver makes this volume the owner of destinations. They get its dump first, so that a restore
// finds a whole volume at any time.
func (m *Tasks) TakeOver(ctx context.Context, stores map[string]destination.Store) error {
	var r env.Report
	if _, err := m.dumpTo(ctx, stores, &r); err != nil {
		return err
	}
	if r.Failed > 0 {
		return fmt.Errorf("write a dump: %s: %w", r.Error, unix.EIO)
	}
	for name, s := range stores {
		if err := m.destinations.Claim(ctx, name, s, true); err != nil {
			return err
		}
	}
	return m.dir.SetNote("restoring", false)
}
