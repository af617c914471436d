// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/btree/view"
	"scoutfs/format"
)

const (
	// maxCandidates is how many files one search for space keeps at least.
	maxCandidates = 200_000
	// turn is for how long an urgent search looks for files, and then releases the best of them.
	turn = 250 * time.Millisecond
	// searchStep is how many files a search reads between two looks at the clock.
	searchStep = 256
	// maxGap is how far apart two inodes may be for a search to read those between them too.
	maxGap = 32
)

var errEnough = errors.New("enough space is free")

type candidate struct {
	ino   format.Ino
	score float64
	bytes int64
	small int8 // 0 or 1
	// isConfirmed says that the score is from the mount.
	isConfirmed bool
}

// bestFirst orders files by size times time without use, small files last.
func bestFirst(x, y candidate) int {
	if x.small != y.small {
		return int(x.small - y.small)
	}
	return cmp.Compare(y.score, x.score)
}

// choice is one search for space. A view only proposes files: it lacks what is not committed, and
// the access times that are only in memory. The mount decides about each file.
type choice struct {
	*pass
	want  int64 // bytes
	start int64 // the time for which all scores are computed, in seconds
	// early chooses the files in place of the policy's min_age. It may be nil.
	early func(*inode.File) bool

	best   []candidate
	cutoff *candidate // files that are no better were dropped

	cursor    *view.Cursor // nil until it is needed
	closeView func()
	hasNoView bool
}

// Free releases about n bytes for a caller that waits for them.
func (r *Releaser) Free(ctx context.Context, n int64) (env.Report, error) {
	return r.free(ctx, r.destinations, n, nil, func() bool { return true })
}

// free releases about n bytes. It passes over the files of a destination that hangs. It ranks all
// releasable files first, but while isUrgent holds it takes turns with releasing the best so far.
func (r *Releaser) free(ctx context.Context, set *destination.Set, n int64, early func(*inode.File) bool,
	isUrgent func() bool) (env.Report, error) {
	c := &choice{pass: r.newPass(set.Hasty()), want: n, start: r.env.Now().Unix(), early: early}
	since := time.Now()
	err := r.env.Volume.Search(inode.StateMark(inode.Releasable), func(inos []format.Ino) error {
		for step := range slices.Chunk(inos, searchStep) {
			c.read(step)
			if time.Since(since) < turn {
				continue
			}
			if len(c.best) > 0 && isUrgent() {
				if err := c.releaseBest(ctx, time.Now().Add(turn)); err != nil {
					return err
				}
			}
			if since = time.Now(); ctx.Err() != nil {
				break
			}
		}
		return ctx.Err()
	})
	c.close()
	err = env.First(env.Ignore(err, errEnough), env.Ignore(c.releaseBest(ctx, time.Time{}), errEnough))
	return c.report, err
}

// read ranks some inodes, which ascend.
func (c *choice) read(inos []format.Ino) {
	if before := len(c.best); !c.readView(inos) {
		c.best = c.best[:before]
		for _, ino := range inos {
			if attrs, err := c.env.Volume.Peek(ino); err == nil {
				c.offer(inode.UseOf(&attrs))
			}
		}
	}
	if len(c.best) >= 2*maxCandidates {
		slices.SortFunc(c.best, bestFirst)
		last := c.best[maxCandidates-1]
		c.best, c.cutoff = c.best[:maxCandidates], &last
	}
}

// readView reports whether it has ranked the inodes from a view.
func (c *choice) readView(inos []format.Ino) bool {
	if c.cursor == nil && !c.hasNoView {
		var v *view.View
		if v, c.closeView = c.env.View(env.Glance); v != nil {
			c.cursor = v.Cursor()
		}
		c.hasNoView = v == nil
	}
	if c.hasNoView {
		return false
	}
	for len(inos) > 0 {
		n := 1
		for n < len(inos) && inos[n]-inos[n-1] <= maxGap {
			n++
		}
		for in := range c.cursor.Inodes(inos[0], inos[n-1]) {
			if _, ok := slices.BinarySearch(inos[:n], in.Ino); ok {
				c.offer(inode.UseInView(in))
			}
		}
		inos = inos[n:]
	}
	if c.cursor.Err() != nil { // the next step takes a new view
		c.close()
		return false
	}
	return true
}

func (c *choice) close() {
	if c.cursor != nil {
		c.cursor.Close()
		c.closeView()
		c.cursor = nil
	}
}

func (c *choice) offer(u inode.Use) {
	if next, ok := c.rank(u); ok && (c.cutoff == nil || bestFirst(next, *c.cutoff) < 0) {
		c.best = append(c.best, next)
	}
}

// rank reports false for a file that has no online data, or that the policy's min_age protects.
func (c *choice) rank(u inode.Use) (_ candidate, ok bool) {
	idle := max(float64(c.start)-float64(u.Last().Unix()), 0)
	next := candidate{ino: u.Ino, bytes: u.Online, score: float64(u.Online) * (idle + 60)}
	if u.Size <= c.dir.Policy().Release.Small.Bytes {
		next.small = 1
	}
	isProtected := c.early == nil && (c.isRecent(u.Touched) || c.isRecent(u.Recalled))
	return next, u.Online > 0 && !isProtected
}

// releaseBest releases files until a deadline, unless that is zero, and commits. It returns
// errEnough when the search has freed what it wants.
func (c *choice) releaseBest(ctx context.Context, deadline time.Time) error {
	slices.SortFunc(c.best, bestFirst)
	before := c.report.Files
	for len(c.best) > 0 && c.report.Bytes < c.want && ctx.Err() == nil {
		c.releaseFirst(ctx)
		if !deadline.IsZero() && time.Now().After(deadline) {
			break
		}
	}
	if c.report.Files > before {
		if err := c.env.Volume.Commit(); err != nil {
			return err
		}
	}
	if c.report.Bytes >= c.want {
		return errEnough
	}
	return nil
}

// releaseFirst releases as many of the first candidates as the search needs, up to a batch.
func (c *choice) releaseFirst(ctx context.Context) {
	n, room := 1, min(c.want-c.report.Bytes, releaseBytes)-c.best[0].bytes
	for ; n < min(len(c.best), env.MaxTogether) && c.best[n].bytes <= room; n++ {
		room -= c.best[n].bytes
	}
	files := c.confirm(n)
	c.release(ctx, files, func(i int, err error) { c.failed(files[i].Ino, err) })
}

// confirm takes the first n candidates, and returns the files that the mount ranks first too. It
// drops the others, or moves them back if they were used recently.
func (c *choice) confirm(n int) (files []*inode.File) {
	all := c.best
	c.best = all[n:]
	inos := make([]format.Ino, n)
	isConfirmed := make(map[format.Ino]bool, n)
	for i, x := range all[:n] {
		inos[i] = x.ino
		isConfirmed[x.ino] = x.isConfirmed
	}
	for f, err := range c.inodes.Each(inos, inode.Brief) {
		if err != nil {
			c.failed(f.Ino, err)
			continue
		}
		now, ok := c.rank(f.Use())
		if !ok || !c.mayTake(f) {
			continue
		}
		at, _ := slices.BinarySearchFunc(c.best, now, bestFirst)
		if at == 0 || isConfirmed[f.Ino] {
			files = append(files, f)
			continue
		}
		longer := all[len(all)-len(c.best)-1:]
		copy(longer, c.best[:at])
		now.isConfirmed = true
		longer[at] = now
		c.best = longer
	}
	return files
}

// mayTake leaves out a partly offline file that an application waits for, since its release would
// wait too.
func (c *choice) mayTake(f *inode.File) bool {
	// early comes last, since it may open the file.
	return f.State() == inode.Releasable && !c.isWaitedFor(f) && (c.early == nil || c.early(f))
}

// failed logs why an agent cannot release a file.
func (r *Releaser) failed(ino format.Ino, err error) {
	if env.Ignore(err, unix.ESTALE, unix.ETXTBSY, unix.EWOULDBLOCK) != nil { // a file with a lease is in use
		r.env.Rare.Error("release", "cannot release a file, going on with others: see 'scoutfs archive ls'",
			"ino", ino, "err", err)
	}
}
