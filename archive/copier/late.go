// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"io/fs"
	"maps"
	"slices"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// Health must answer at once, so agents and dumps look for files that are long without a copy, and
// keep the oldest ones in a note.
const (
	lateNote = "late"
	maxLate  = 50
)

// waiting has the times from which files are known to have lacked a copy, in Unix seconds. The
// times of a file that never rests do not tell that.
type waiting map[format.Ino]int64

// lack returns since when a file lacks a copy, and when that becomes too long. Both are zero if it
// lacks none, or if it was made or copied too recently to be late.
func (w waiting) lack(e *env.Env, p *policy.Policy, f *inode.File) (since, late time.Time) {
	if f.State() != inode.Pending || f.Origin() != nil { // a source may take months
		return since, late
	}
	for _, want := range f.Rule.Copies {
		last := lastCopy(f, want.To)
		limit := func(from time.Time) time.Time {
			return from.Add(2 * p.Objects.Wait.Duration).Add(f.Rule.Within(want.To))
		}
		if f.CopyAt(want.To) != nil || e.Since(limit(last)) < 0 {
			continue
		}
		from := f.Changed()
		if known := time.Unix(w[f.Ino], 0); !known.Before(last) && known.Before(from) {
			from = known
		}
		if len(f.Copies) == 0 {
			from = last
		}
		if late.IsZero() || limit(from).Before(late) {
			since = from
			late = limit(from)
		}
	}
	return since, late
}

// LateSearch collects the files that have lacked a copy for the longest time.
type LateSearch struct {
	c            *Copier
	known, found waiting
	newest       format.Ino // the newest file in found, once that map is full
}

// NewLateSearch starts a search.
func (c *Copier) NewLateSearch() (*LateSearch, error) {
	s := &LateSearch{c: c, found: waiting{}}
	return s, c.dir.Note(lateNote, &s.known)
}

// Add looks at a file.
func (s *LateSearch) Add(f *inode.File) {
	since, _ := s.known.lack(s.c.env, s.c.dir.Policy(), f)
	if since.IsZero() || s.newest != 0 && since.Unix() >= s.found[s.newest] {
		return
	}
	s.found[f.Ino] = since.Unix()
	if len(s.found) > maxLate {
		delete(s.found, s.newest)
	}
	if len(s.found) == maxLate {
		s.newest = slices.MaxFunc(slices.Collect(maps.Keys(s.found)),
			func(x, y format.Ino) int { return cmp.Compare(s.found[x], s.found[y]) })
	}
}

// Save replaces the note.
func (s *LateSearch) Save() error {
	if maps.Equal(s.known, s.found) {
		return nil
	}
	return s.c.dir.SetNote(lateNote, s.found)
}

// FindLate looks at the files of the note, and at the first pending ones. A dump looks at all.
func (c *Copier) FindLate() error {
	s, err := c.NewLateSearch()
	if err != nil {
		return err
	}
	inos := slices.Collect(maps.Keys(s.known))
	err = c.env.Volume.Search(inode.StateMark(inode.Pending), func(found []format.Ino) error {
		inos = append(inos, found[:min(len(found), minBatch)]...)
		return fs.SkipAll
	})
	if env.Ignore(err, fs.SkipAll) != nil {
		return err
	}
	slices.Sort(inos)
	for f, err := range c.inodes.Each(slices.Compact(inos), inode.Brief) {
		if err == nil { // the dump reports inodes that cannot be read
			s.Add(f)
		}
	}
	return s.Save()
}

// Late returns the paths of the files of the note that are late now.
func Late(e *env.Env, dir *state.Dir, inodes *inode.Table) (paths []string, _ error) {
	var known waiting
	if err := dir.Note(lateNote, &known); err != nil {
		return nil, err
	}
	for f, err := range inodes.Each(slices.Sorted(maps.Keys(known)), inode.Brief) {
		if err != nil {
			return paths, env.Wrap(err, "inode %d", f.Ino)
		}
		if _, late := known.lack(e, dir.Policy(), f); !late.IsZero() && e.Since(late) > 0 {
			paths = append(paths, f.Path())
		}
	}
	return paths, nil
}
