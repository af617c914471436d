// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/copier"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// blindGroups is how many empty groups in a row end a walk that does not know the last inode. A
// mount leaves a few groups unused when it unmounts.
const blindGroups = 256

// walk visits inodes by number: a walk of directories or of the index misses what moves meanwhile.
// It reports the inodes that it cannot read, and goes on.
type walk struct {
	*Tasks
	first  format.Ino
	detail inode.Detail
	report *env.Report
	visit  func(*inode.File) error
	// missed is told of the numbers that may have an inode which was not visited, in ascending
	// order. It may be nil.
	missed func(first, last format.Ino)
}

// scan is run for a caller that is content with what was committed when it began. It reads a view,
// and asks the mount only for the inodes that the view cannot give. The files get the moment at.
func (w walk) scan(ctx context.Context, at inode.Moment) error {
	v, closeView := w.env.View(env.Snapshot)
	defer closeView()
	if v == nil {
		return w.run(ctx)
	}
	return w.inodes.Scan(ctx, inode.Scan{
		View: v, Moment: at, Detail: w.detail, Visit: w.visit,
		Others: func(first, last format.Ino) error {
			for ; first <= last; first = nextGroup(first) {
				if _, err := w.group(ctx, first, min(nextGroup(first), last+1)); err != nil {
					return err
				}
			}
			return nil
		},
	})
}

func nextGroup(ino format.Ino) format.Ino { return ino - ino%format.LockGroup + format.LockGroup }

func (w walk) miss(first, last format.Ino) {
	if w.missed != nil {
		w.missed(first, last)
	}
}

// run reads each inode through the mount, shortly before it visits it.
func (w walk) run(ctx context.Context) error {
	last, indexErr, err := w.lastInode()
	if err != nil {
		return err
	}
	at := max(w.first, format.RootIno)
	for empty := 0; at <= last || indexErr != nil && empty < blindGroups; {
		end := nextGroup(at)
		found, err := w.group(ctx, at, end)
		if err != nil {
			return err
		}
		if empty++; found || at <= last {
			empty = 0
		}
		at = end
	}
	if indexErr != nil {
		w.env.Fail(w.report, "new files may be left out: see the log of the mount", "the meta_seq index", indexErr)
		w.miss(at, math.MaxUint64)
	}
	return nil
}

// group visits the inodes from first up to, and without, end. It reports whether it could read any.
func (w walk) group(ctx context.Context, first, end format.Ino) (found bool, _ error) {
	inos, err := w.env.Volume.Allocated(first, int(end-first))
	inos = slices.DeleteFunc(inos, func(ino format.Ino) bool { return ino >= end })
	if err != nil { // one damaged block fails the list of the whole group
		inos = nil
		for ino := first; ino < end; ino++ {
			inos = append(inos, ino)
		}
	}
	for f, err := range w.inodes.Each(inos, w.detail) {
		ino := f.Ino
		if errors.Is(err, unix.EIO) {
			f, err = w.examineAgain(ino)
		}
		if err != nil {
			err = w.skip(ino, err)
		} else if f != nil {
			found, err = true, w.visit(f)
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return found, err
		}
	}
	return found, ctx.Err()
}

// examineAgain reads an inode without its paths if only these fail, so that one damaged directory
// does not hide all that is below it. It returns nil if the inode is deleted.
func (w walk) examineAgain(ino format.Ino) (*inode.File, error) {
	for f, err := range w.inodes.Each([]format.Ino{ino}, w.detail) {
		if err == nil {
			return f, nil
		}
		// Without its rule, it is unknown whether a file lacks a copy.
		if f, _ := w.inodes.Pathless(ino, w.detail); f != nil && (!f.HasData() || len(f.Copies) > 0) {
			return f, nil
		}
		return nil, err
	}
	return nil, nil
}

// skip reports an inode that cannot be read. It fails if the whole mount does.
func (w walk) skip(ino format.Ino, why error) error {
	if _, err := w.env.Volume.StableSeq(); err != nil {
		return err
	}
	w.inodes.Report(w.report, ino, why)
	w.miss(ino, ino)
	return nil
}

// lastInode returns a number that no inode is above, unless the index cannot be read. A mount takes
// numbers in ranges, and a new inode may not be in the index yet: the cursor covers those that
// agents have copied, the note those that were restored, and their marks cover them if both were
// lost.
func (m *Tasks) lastInode() (last format.Ino, indexErr, _ error) {
	c, err := copier.ReadCursor(m.dir)
	if err != nil {
		return 0, nil, err
	}
	if err := m.dir.Note("restored", &last); err != nil {
		return 0, nil, err
	}
	stable, err := m.env.Volume.StableSeq()
	if err != nil {
		return 0, nil, err
	}
	marked, _ := inode.LastMarked(m.env.Volume) // a damaged search file must not spoil a dump
	last = max(last, c.MaxIno, marked)
	for next := (format.IocWalkEntry{Major: c.Seq}); ; {
		list, err := m.env.Volume.Changed(next, stable, 1<<14)
		if len(list) == 0 {
			return last, err, nil
		}
		for _, e := range list {
			last, next.Major, next.Ino = max(last, e.Ino), e.Major, e.Ino+1
		}
	}
}

// EachInode calls fn for all committed inodes, in a process that need not be a worker. It logs
// those that it cannot read.
func EachInode(ctx context.Context, e *env.Env, dir *state.Dir, inodes *inode.Table, fn func(*inode.File) error) error {
	w := walk{Tasks: &Tasks{env: e, dir: dir, inodes: inodes}, report: new(env.Report), visit: fn}
	return w.scan(ctx, inode.Moment{})
}

// eachBatch calls fn for the files that wants accepts. A view proposes them, and fn gets them as
// the mount has them. It leaves it to the dump to report inodes that cannot be read.
func (m *Tasks) eachBatch(ctx context.Context, wants func(*inode.File) bool, fn func([]*inode.File) error) error {
	var inos []format.Ino
	memory := 0
	flush := func() error {
		var files []*inode.File
		for f, err := range m.inodes.Each(inos, inode.Brief) {
			if err == nil && wants(f) {
				files = append(files, f)
			}
		}
		inos = nil
		memory = 0
		return fn(files)
	}
	err := EachInode(ctx, m.env, m.dir, m.inodes, func(f *inode.File) error {
		if wants(f) {
			inos = append(inos, f.Ino)
			memory += f.Weight()
		}
		if len(inos) < verifyBatch && memory < verifyMemory {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// eachFile calls fn for the regular files at and below paths of the host, or for all inodes if
// there are no paths.
func (m *Tasks) eachFile(ctx context.Context, paths []string, r *env.Report, fn func(*inode.File) error) error {
	if len(paths) == 0 {
		return walk{Tasks: m, report: r, visit: fn}.run(ctx)
	}
	return m.inodes.Walk(ctx, paths, inode.Brief, r, func(_ string, f *inode.File) error { return fn(f) })
}
