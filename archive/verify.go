// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
)

// verifyBatch is how many copies are sorted by object at a time.
const verifyBatch = 20_000

// verify reads the copies that files record, so it also finds objects that are gone.
func (a *Archive) verify(ctx context.Context, o TaskOptions, r *Report) error {
	limiter := rate.NewLimiter(cmp.Or(rate.Limit(cmp.Or(o.Rate, a.policy.Load().Maintenance.VerifyRate.Bytes)), rate.Inf), 1<<20)
	w := writerFunc(func(b []byte) (int, error) {
		a.o.Progress(int64(len(b)))
		return len(b), limiter.WaitN(ctx, len(b))
	})
	var list []check
	seen, cold := make(map[place]bool), 0
	flush := func() {
		a.verifyAll(ctx, list, w, func(c check, err error) {
			switch seen[placeOf(c.copy)] = true; {
			case err == nil:
				r.add(c.Size)
			case errors.Is(err, objects.ErrCold):
				cold++
			default:
				a.fail(r, "a copy in "+c.copy.Destination+" cannot be verified", c.Path(), err)
			}
		})
		list = nil
	}
	add := func(files []*file) error {
		for _, f := range files {
			for _, c := range a.sources(f) {
				if a.destination(c.Destination).address != "" && (c.Damaged || time.Since(time.Unix(c.Verified, 0)) >= o.OlderThan) {
					f.Xattrs, list = nil, append(list, check{f, c})
				}
			}
		}
		if len(list) >= verifyBatch {
			flush()
		}
		return nil
	}
	var err error
	if len(o.Paths) > 0 {
		err = a.walk(ctx, o.Paths, r, func(_ string, f *file) error { return add([]*file{f}) })
	} else {
		err = a.eachFile(ctx, r, add)
	}
	flush()
	if r.Objects = int64(len(seen)); err == nil && cold > 0 {
		err = fmt.Errorf("%d copies were requested, verify again later: %w", cold, objects.ErrCold)
	}
	return err
}

// drill restores a sample of files from each destination alone, as after the loss of the volume.
func (a *Archive) drill(ctx context.Context, o TaskOptions, r *Report) error {
	dir, err := os.MkdirTemp(o.Dir, "scoutfs-drill")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	from := a.newFetcher(ctx)
	defer from.close()
	for _, name := range a.policy.Load().Names() {
		sample, err := a.sample(ctx, name, cmp.Or(o.Sample, 100), r)
		if err != nil {
			a.fail(r, "a restore from a destination would fail", name, err)
		}
		for _, e := range sample {
			switch err := a.drillFile(from, filepath.Join(dir, "file"), e); {
			case err == nil:
				r.add(e.Size)
			case errors.Is(err, objects.ErrCold), err == errNoRoom:
				a.rare.Warn("drill", "the drill leaves out a file: check it with 'scoutfs archive verify'", "path", e.Path(), "err", err)
			case ctx.Err() == nil:
				a.fail(r, "a restore from "+name+" would not bring a file back: run 'scoutfs archive verify'", e.Path(), err)
			}
		}
	}
	r.Objects = int64(len(from.ends))
	return nil
}

// sample chooses n of the files that a destination should have. Each entry has one copy.
func (a *Archive) sample(ctx context.Context, name string, n int, r *Report) (sample []*container.Entry, _ error) {
	s, err := a.store(ctx, name)
	if err != nil {
		return nil, err
	}
	c, err := a.loadCatalog(ctx, map[string]store{name: s}, a.m.fsid, r)
	if err != nil {
		return nil, err
	}
	seen := 0
	err = c.each(ctx, func(e *container.Entry) error {
		best := (&file{Entry: *e}).copyAt(name)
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
	slices.SortFunc(sample, func(x, y *container.Entry) int { return compareCopies(&x.Copies[0], &y.Copies[0]) })
	return sample, err
}

var errNoRoom = fmt.Errorf("it would take more than half of the free space: %w", unix.ENOSPC)

// drillFile restores a file to path, and compares it with its checksum and, if that is online and unchanged, with the original.
func (a *Archive) drillFile(from *fetcher, path string, e *container.Entry) error {
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	defer out.Close()
	var st unix.Statfs_t
	if unix.Statfs(path, &st) == nil && e.Size/st.Bsize > int64(st.Bavail/2) {
		return errNoRoom
	}
	c := &e.Copies[0]
	if err := from.copyTo(out, c); err != nil {
		return err
	}
	a.o.Progress(c.Size)
	f, err := a.examine(e.Ino, 0)
	if f == nil || f.offline > 0 || f.Version != c.Version || f.Size != c.Size {
		return err
	}
	original, restored := xxhash.New(), xxhash.New()
	_, err = io.Copy(restored, io.NewSectionReader(out, 0, c.Size))
	if err = cmp.Or(err, a.readOnline(from.ctx, original, f)); err == nil && original.Sum64() != restored.Sum64() {
		err = fmt.Errorf("the copy is whole but differs from the file in the volume: %w", unix.EIO)
	}
	return ignore(err, unix.ESTALE)
}
