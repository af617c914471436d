// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package paths finds the whole paths of the directories of a view, in bounded memory.
//
// A path is always that of one view, also when a scan has moved on to a newer one. A [Resolver]
// climbs from a directory to the root and remembers what it has seen. It reads the names from the
// view itself until that has cost as much as a scan. Then it builds the [Table] of all directories.
package paths

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/format"
)

const (
	cachedDirs = 8 << 10 // about how many directories each resolver remembers
	// A scan costs about as much as reading one leaf alone for this many inodes.
	inodesPerLeaf = 256
	minLeaves     = 64
)

// NoPath is the error for a directory that damage has cut off from the root. It matches
// syscall.EIO.
type NoPath struct {
	Dir format.Ino // the directory itself or one above it, whose name is unknown
	Err error
}

// Error says why the name is unknown.
func (e *NoPath) Error() string {
	return fmt.Sprintf("the path of directory %d is unknown: %v", e.Dir, e.Err)
}

// Is makes errors.Is(err, syscall.EIO) true.
func (e *NoPath) Is(target error) bool { return target == syscall.EIO }

var (
	errNoName = errors.New("it is missing or has no name: unmount the volume and run 'scoutfs check'")
	errLoop   = errors.New("it is its own ancestor: unmount the volume and run 'scoutfs check'")
)

// Paths is what the resolvers of one task share. Many goroutines may use it at once.
type Paths struct {
	// Warn is told why there is no table, which makes paths slower. It may be nil.
	Warn func(error)

	ctx  context.Context
	o    Options
	tops map[format.Ino]bool

	mu        sync.Mutex
	current   *viewState // the state of the view that was asked for last
	resolvers []*Resolver
}

// viewState is the state of one view.
type viewState struct {
	view   *view.View
	leaves atomic.Uint64 // the number of leaves that resolvers have read
	once   sync.Once
	table  *Table // nil if it could not be built
	users  int    // the number of resolvers; guarded by Paths.mu
}

// New returns the paths for a task, which the caller must close. tops are the directories for
// [Dir.Top].
func New(ctx context.Context, o Options, tops ...format.Ino) *Paths {
	p := &Paths{ctx: ctx, o: o, tops: make(map[format.Ino]bool)}
	for _, ino := range tops {
		p.tops[ino] = true
	}
	return p
}

// Close frees the memory and the files of all resolvers. None of them may be in use.
func (p *Paths) Close() {
	for _, r := range p.resolvers {
		r.use(nil)
	}
}

// Child returns a subdirectory of a directory. With a nil parent it returns the root.
func (p *Paths) Child(parent *Dir, ino format.Ino, pos uint64, name string) *Dir {
	d := &Dir{Ino: ino, Parent: parent, Name: name, Pos: pos}
	if parent != nil {
		d.Depth, d.Top, d.length = parent.Depth+1, parent.Top, parent.length+len(name)+1
	}
	if p.tops[ino] {
		d.Top = d
	}
	return d
}

// Resolver finds paths for one goroutine.
type Resolver struct {
	p      *Paths
	state  *viewState
	cursor *view.Cursor
	reader *Reader // nil until the table is built
	root   *Dir
	last   *Dir
	known  map[format.Ino]*Dir
	lost   map[format.Ino]*NoPath
	chain  []link
}

// link is a directory whose parent is not resolved yet.
type link struct {
	ino  format.Ino
	pos  uint64
	name string
}

// Resolver returns a new resolver.
func (p *Paths) Resolver() *Resolver {
	r := &Resolver{
		p: p, root: p.Child(nil, format.RootIno, 0, ""),
		known: make(map[format.Ino]*Dir), lost: make(map[format.Ino]*NoPath),
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resolvers = append(p.resolvers, r)
	return r
}

// use forgets all that the resolver knows, and turns to another view or to none.
func (r *Resolver) use(v *view.View) {
	p := r.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := r.state; s != nil {
		r.cursor.Close()
		if s.users--; s.users == 0 && s.table != nil {
			s.table.Close()
		}
	}
	r.state, r.reader, r.last = nil, nil, r.root
	clear(r.known)
	clear(r.lost)
	if v == nil {
		return
	}
	if p.current == nil || p.current.view != v || p.current.users == 0 {
		p.current = &viewState{view: v}
	}
	r.state, r.cursor = p.current, v.Cursor()
	r.state.users++
}

// Dir returns a directory of a view, which is usually [view.Inode.View] of an inode with a name in
// it. The error is a [*NoPath] if the caller can go on with other directories. One that matches
// [view.ErrStale] should be returned to [view.Scan], which then follows to a newer view.
func (r *Resolver) Dir(v *view.View, ino format.Ino) (*Dir, error) {
	if r.state == nil || r.state.view != v {
		r.use(v)
	}
	if r.last.Ino == ino {
		return r.last, nil
	}
	d, err := r.climb(ino)
	if lost, ok := err.(*NoPath); ok {
		if len(r.lost) > cachedDirs+2*len(r.chain) {
			clear(r.lost)
		}
		r.lost[lost.Dir] = lost
		for _, l := range r.chain {
			r.lost[l.ino] = lost
		}
	}
	if err != nil {
		return nil, err
	}
	// The limit grows with the depth, so that a long chain is climbed a bounded number of times.
	if len(r.known) > cachedDirs+2*(d.Depth+len(r.chain)) {
		clear(r.known)
		for up := d; up != nil; up = up.Parent {
			r.known[up.Ino] = up
		}
	}
	for _, l := range slices.Backward(r.chain) {
		d = r.p.Child(d, l.ino, l.pos, l.name)
		r.known[l.ino] = d
	}
	r.last = d
	return d, nil
}

// climb returns the nearest directory that is known, and leaves those on the way in r.chain.
func (r *Resolver) climb(ino format.Ino) (*Dir, error) {
	r.chain = r.chain[:0]
	for ino != format.RootIno {
		if d := r.known[ino]; d != nil {
			return d, nil
		}
		if lost := r.lost[ino]; lost != nil {
			return nil, lost
		}
		if n := len(r.chain); n > 0 && r.chain[n/2].ino == ino { // Floyd's test
			return nil, &NoPath{ino, errLoop}
		}
		e, err := r.entry(ino)
		if err != nil {
			return nil, err
		}
		r.chain, ino = append(r.chain, link{ino, e.Pos, string(e.Name)}), e.Parent
	}
	return r.root, nil
}

// entry returns the name of a directory.
func (r *Resolver) entry(ino format.Ino) (Entry, error) {
	s := r.state
	if r.reader == nil && s.leaves.Load() > max(s.view.Inodes()/inodesPerLeaf, minLeaves) {
		s.once.Do(func() { s.table = r.p.tryBuild(s.view) })
		if s.table != nil {
			r.reader = s.table.Reader()
		}
	}
	if r.reader != nil {
		if e, ok, err := r.reader.Lookup(ino); ok || err != nil {
			return e, err
		}
	}
	before := r.cursor.Leaves()
	e, ok := entryOf(r.cursor.Inode(ino))
	s.leaves.Add(r.cursor.Leaves() - before)
	err := r.cursor.Err()
	switch {
	case err == nil && ok:
		return e, nil
	case err == nil:
		return e, &NoPath{ino, errNoName}
	}
	r.cursor.Reset()
	if errors.As(err, new(*view.Damage)) {
		err = &NoPath{ino, err}
	}
	return e, err
}

// entryOf returns the name of a directory. in may be nil.
func entryOf(in *view.Inode) (_ Entry, ok bool) {
	if in != nil && in.Type() == syscall.S_IFDIR {
		for n := range in.Names() {
			return Entry{in.Ino, n.Dir, n.Name, n.Pos}, true
		}
	}
	return Entry{}, false
}

func (p *Paths) tryBuild(v *view.View) *Table {
	t, err := Build(p.ctx, v, p.o)
	if err != nil && p.Warn != nil && p.ctx.Err() == nil && !errors.Is(err, view.ErrStale) {
		p.Warn(fmt.Errorf("paths are slower without the table of directories: %w", err))
	}
	return t
}

// piece has the records of some directories.
type piece []byte

// Reset makes it a part of a scan.
func (p *piece) Reset() { *p = (*p)[:0] }

// Build returns the table of all directories of exactly one view, without the root and those that
// damage hides. The caller must close it.
func Build(ctx context.Context, v *view.View, o Options) (*Table, error) {
	t := NewTable(o)
	skip := func(_, _ format.Ino, _ *view.Damage) error { return nil }
	_, err := view.Scan(ctx, v, view.Options{Lost: skip}, func(p *piece, in *view.Inode) error {
		if e, ok := entryOf(in); ok {
			*p = appendRecord(*p, e)
		}
		return nil
	}, func(p *piece) error {
		for e := range records(*p) {
			if err := t.Add(e); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}
