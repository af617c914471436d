// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"syscall"

	"scoutfs/archive"
	"scoutfs/btree/view/paths"
	"scoutfs/format"
	"scoutfs/query"
)

// counter adds up the files of a query in some ways at once. A key of its tally has the way, and
// then a number, a state, or the index of a root and a path in which a NUL follows each name.
type counter struct {
	tally
	q          *query.Query
	o          Options
	ways       []By
	now        int64
	hasArchive bool
	key        []byte
	tops       map[uint64]string // the paths of projects
}

// count reads the files. The caller must close the result.
func count(ctx context.Context, q *query.Query, o Options, ways ...By) (*counter, error) {
	c := &counter{
		ctx: ctx, limit: cmp.Or(o.memory, tallyMemory), tempFile: q.Spill.TempFile,
		q: q, o: o, ways: ways, now: q.Now.Unix(), tops: make(map[uint64]string),
	}
	if o.By == State {
		err := q.UseArchive()
		c.hasArchive = err == nil
		if err != nil && !errors.Is(err, archive.ErrNoArchive) {
			q.Report(err)
		}
	}
	want := query.Want{Once: true, NoPaths: !slices.Contains(ways, Dir)}
	if err := query.Run(ctx, q, want, c.visit, c.collect); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// sums has sums by key. Neighbouring inodes mostly have the same key.
type sums[K comparable] struct {
	index map[K]int
	keys  []K
	list  []Usage
	last  int
}

func (s *sums[K]) reset() {
	clear(s.index)
	clear(s.keys)
	s.keys, s.list, s.last = s.keys[:0], s.list[:0], 0
}

func (s *sums[K]) add(key K, u *Usage) {
	if len(s.keys) == 0 || s.keys[s.last] != key {
		var ok bool
		if s.last, ok = s.index[key]; !ok {
			if s.index == nil {
				s.index = map[K]int{}
			}
			s.last, s.index[key] = len(s.keys), len(s.keys)
			s.keys, s.list = append(s.keys, key), append(s.list, Usage{})
		}
	}
	s.list[s.last].add(u)
}

// part has the sums of some thousand inodes.
type part struct {
	numbers [State]sums[uint64] // indexed by the values of By that precede State
	states  sums[string]
	dirs    sums[dirKey]
	tops    []projectTop

	deep, above *paths.Dir // the last directory that was too deep, and the one that it counts in
}

// projectTop is the top directory of a project.
type projectTop struct {
	id   uint64
	path string
}

// dirKey is dir, or its subdirectory if there is a name. A nil dir is the root.
type dirKey struct {
	root     int
	top, dir *paths.Dir
	name     string
}

// Reset makes it a part of a scan.
func (p *part) Reset() {
	for i := range p.numbers {
		p.numbers[i].reset()
	}
	p.states.reset()
	p.dirs.reset()
	p.tops = p.tops[:0]
}

func (c *counter) visit(p *part, f *query.File) error {
	if f.Proj != 0 && slices.Contains(c.ways, Project) {
		if path := f.ProjectPath(); path != "" {
			p.tops = append(p.tops, projectTop{f.Proj, path})
		}
	}
	state := ""
	if slices.Contains(c.ways, State) {
		state = c.stateOf(f) // the state needs the names, whose items precede the extents
	}
	var u Usage
	u.set(f)
	for _, by := range c.ways {
		switch by {
		case State:
			p.states.add(state, &u)
		case Dir:
			p.dirs.add(p.dirOf(f, c.o.Depth), &u)
		default:
			p.numbers[by].add(c.numberOf(by, f), &u)
		}
	}
	return nil
}

// set makes an empty u that of a file, and returns the sum of its online and offline blocks.
func (u *Usage) set(f *query.File) (blocks uint64) {
	shown, held := f.Space()
	blocks = shown + held
	u.Held = held * format.SmallSize
	u.Inodes = 1
	u.Online = ofBlocks(blocks - f.OfflineBlocks)
	u.Offline = ofBlocks(f.OfflineBlocks)
	u.Size.lo = f.Length()
	if f.Type() == syscall.S_IFDIR {
		u.DirSize = u.Size
	}
	return blocks
}

func (c *counter) numberOf(by By, f *query.File) uint64 {
	switch {
	case by == User:
		return uint64(f.UID)
	case by == Group:
		return uint64(f.GID)
	case by == Project:
		return f.Proj
	case by == Age:
		seconds := int64([...]uint64{f.Mtime.Sec, f.Atime.Sec, f.Ctime.Sec}[c.o.Time])
		return classOf(ages, uint64(c.now-min(seconds, c.now)))
	case f.Type() == syscall.S_IFREG:
		return classOf(sizes, f.Size)
	}
	return uint64(len(sizes) - 1)
}

// stateOf returns the state in the archive. Without one it says where the data is, since other
// software may have released it.
func (c *counter) stateOf(f *query.File) string {
	switch {
	case f.Type() != syscall.S_IFREG:
		return other
	case c.hasArchive:
		return cmp.Or(f.State(), other)
	case f.OfflineBlocks == 0:
		return "online"
	case f.OnlineBlocks == 0:
		return "offline"
	}
	return "partial"
}

// dirOf returns the deepest directory up to a depth that has a file, or is that file.
func (p *part) dirOf(f *query.File, depth int) dirKey {
	key := dirKey{root: f.Root.Index}
	if f.Dir == nil || depth == 0 {
		return key
	}
	key.top, key.dir = f.Top, f.Dir
	if f.Depth() <= depth {
		if f.Type() == syscall.S_IFDIR {
			key.name = string(f.Name)
		}
		return key
	}
	for want := f.Top.Depth + depth; key.dir.Depth > want; {
		if key.dir == p.deep && p.above.Depth == want { // a long chain is climbed only once
			key.dir = p.above
		} else {
			key.dir = key.dir.Parent
		}
	}
	p.deep, p.above = f.Dir, key.dir
	return key
}

// collect moves the sums of a part to the tally.
func (c *counter) collect(p *part) error {
	for _, top := range p.tops { // an undelete can make a second one
		c.tops[top.id] = min(top.path, cmp.Or(c.tops[top.id], top.path))
	}
	for by := range p.numbers {
		if err := collect(c, By(by), &p.numbers[by], binary.BigEndian.AppendUint64); err != nil {
			return err
		}
	}
	if err := collect(c, State, &p.states, func(b []byte, s string) []byte { return append(b, s...) }); err != nil {
		return err
	}
	return collect(c, Dir, &p.dirs, appendDirKey)
}

func collect[K comparable](c *counter, by By, s *sums[K], appendKey func([]byte, K) []byte) error {
	for i, key := range s.keys {
		c.key = appendKey(append(c.key[:0], byte(by)), key)
		if err := c.add(c.key, &s.list[i]); err != nil {
			return err
		}
	}
	return nil
}

// appendDirKey uses NUL for the slash, so that each directory sorts right before all that is in it.
func appendDirKey(b []byte, key dirKey) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(key.root))
	start := len(b)
	if key.dir != nil {
		b = key.dir.AppendPath(b, key.top)
	}
	if key.name != "" {
		b = append(append(b, key.name...), '/')
	}
	for rest := b[start:]; len(rest) > 0; {
		i := bytes.IndexByte(rest, '/')
		rest[i], rest = 0, rest[i+1:]
	}
	return b
}
