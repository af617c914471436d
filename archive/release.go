// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// maxCandidates is how many files one search for space keeps.
const maxCandidates = 200_000

// releaser releases files whose objects are still there.
type releaser struct {
	*Archive
	ctx    context.Context
	report Report
	stores map[string]func() (store, error)
	sizes  map[place]func() (int64, error)
}

func (a *Archive) newReleaser(ctx context.Context) *releaser {
	return &releaser{Archive: a, ctx: ctx, stores: map[string]func() (store, error){}, sizes: map[place]func() (int64, error){}}
}

// objectSize asks once for each object.
func (r *releaser) objectSize(at place) (int64, error) {
	if r.stores[at.destination] == nil {
		r.stores[at.destination] = sync.OnceValues(func() (store, error) { return r.ownStore(r.ctx, at.destination) })
	}
	if r.sizes[at] == nil {
		r.sizes[at] = sync.OnceValues(func() (int64, error) {
			s, err := r.stores[at.destination]()
			if err != nil {
				return 0, err
			}
			info, err := s.stat(r.ctx, objectKey(at.object))
			return info.Size, ignore(err, unix.ENOENT)
		})
	}
	return r.sizes[at]()
}

func (r *releaser) release(f *file) error {
	if s := f.state(); s != Releasable {
		return fmt.Errorf("it is %v, see 'scoutfs archive check': %w", s, unix.EBUSY)
	}
	for _, want := range f.rule.Copies {
		c := f.copyAt(want.To)
		size, err := r.objectSize(placeOf(c))
		if err == nil && size < c.Offset+c.Size {
			err = fmt.Errorf("its object in %s is gone or too short: %w", want.To, unix.EIO)
			r.markDamaged(f, c, err)
		}
		if err != nil {
			return err
		}
	}
	if err := r.m.with(f.Ino, unix.O_WRONLY|unix.O_NONBLOCK, func(fd int) error { return releaseAll(fd, f.version, f.Size) }); err != nil {
		return err
	}
	r.report.add(f.online)
	r.o.Progress(f.online)
	f.online, f.offline = 0, f.offline+f.online
	return r.updateMarks(f)
}

// Release frees the space of the files at and below the paths. Those that their rule keeps online are left out; those that lack a
// verified copy count as failed.
func (a *Archive) Release(ctx context.Context, paths []string) (Report, error) {
	r := a.newReleaser(ctx)
	err := a.walk(ctx, paths, &r.report, func(path string, f *file) error {
		if s := f.state(); f.online > 0 && s != NoArchive && s != Pinned {
			if err := r.release(f); err != nil {
				a.fail(&r.report, "cannot release a file", path, err)
			}
		}
		return nil
	})
	r.report.Time = time.Now()
	return r.report, cmp.Or(err, a.m.commit())
}

// releaseToWatermark releases down to the low watermark if the high one is reached. It reports whether there were enough files.
func (a *Archive) releaseToWatermark(ctx context.Context) (enough bool, _ error) {
	marks := a.policy.Load().Release
	used, total, err := a.m.space()
	if err != nil || float64(used) < marks.High/100*float64(total) {
		return true, err
	}
	for excess := used - int64(marks.Low/100*float64(total)); excess > 0; {
		r, err := a.releaseBytes(ctx, excess)
		if err != nil {
			return false, err
		}
		if r.Files == 0 {
			a.rare.Warn("watermark", "the volume is above its watermark, and no file can be released: see 'scoutfs archive status'", "excess_bytes", excess)
			return false, nil
		}
		a.o.Log.Info("released", "files", r.Files, "bytes", r.Bytes)
		excess -= r.Bytes
	}
	return true, nil
}

type candidate struct {
	ino   format.Ino
	small int // 0 or 1
	score float64
}

// releaseBytes releases about n bytes: by size times time without use, small files last.
func (a *Archive) releaseBytes(ctx context.Context, n int64) (Report, error) {
	p := a.policy.Load().Release
	var best []candidate
	trim := func() {
		slices.SortFunc(best, func(x, y candidate) int { return cmp.Or(x.small-y.small, cmp.Compare(y.score, x.score)) })
		best = best[:min(len(best), maxCandidates)]
	}
	err := a.m.search(Releasable.mark(), func(inos []format.Ino) error {
		for _, ino := range inos {
			var st unix.Stat_t
			err := a.m.with(ino, unix.O_PATH, func(fd int) error { return unix.Fstat(fd, &st) })
			now := time.Now().Unix()
			// A recall changes the marks, and with them ctime.
			if err != nil || now-st.Ctim.Sec < int64(p.MinAge.Seconds()) {
				continue
			}
			c := candidate{ino: ino, score: float64(st.Blocks) * float64(max(now-max(st.Atim.Sec, st.Mtim.Sec), 0)+60)}
			if st.Size <= p.Small.Bytes {
				c.small = 1
			}
			best = append(best, c)
		}
		trim()
		return ctx.Err()
	})
	r := a.newReleaser(ctx)
	for _, c := range best {
		if r.report.Bytes >= n || ctx.Err() != nil {
			break
		}
		f, err := a.examineWith(c.ino, 0, unix.O_NONBLOCK) // a file with a lease is in use
		if f != nil && f.online > 0 && f.state() == Releasable {
			err = r.release(f)
		}
		if ignore(err, unix.ESTALE, unix.ETXTBSY, unix.EWOULDBLOCK) != nil {
			a.rare.Error("release", "cannot release a file, going on with others: see 'scoutfs archive ls'", "ino", c.ino, "err", err)
		}
	}
	return r.report, cmp.Or(err, a.m.commit())
}
