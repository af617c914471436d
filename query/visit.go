// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"errors"
	"iter"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/btree/view/paths"
	"scoutfs/client"
	"scoutfs/format"
)

const (
	nameBatch = 1024
	// A walk comes to a file once for each name. It remembers the facts of those with many.
	manyLinks  = 8
	remembered = 16 << 10
)

// visitor turns inodes into the files of one goroutine's part.
type visitor struct {
	*run
	resetPart func()
	each      func(*File) error
	emitPart  func() error
	resolver  *paths.Resolver
	problems  []error // the problems found in the current part
	err       error   // an error that a method of File has met

	// inside has the directories whose entries a walk visits, or is nil. It spares the search for
	// the paths of links elsewhere.
	inside map[format.Ino]bool

	file   File
	facts  facts // what is known of the current file's inode
	others map[format.Ino]facts
	names  batch
	marks  batch // names and values of xattrs, alternating
	path   []byte
	prefix struct {
		dir  *paths.Dir
		root *Root
		text []byte
	}
}

// facts are what all names of an inode have in common. They are found when they are needed.
type facts struct {
	isJudged     bool
	state        string
	destinations []string

	hasFirst bool
	first    place
}

// batch has copies of names, so that the cursor is free while they are used.
type batch struct {
	names []view.Name
	bytes []byte
}

func (b *batch) reset() { b.names, b.bytes = b.names[:0], b.bytes[:0] }

func (b *batch) add(n view.Name) {
	b.bytes = append(b.bytes, n.Name...)
	n.Name = b.bytes[len(b.bytes)-len(n.Name):]
	b.names = append(b.names, n)
}

func (r *run) newVisitor(reset func(), each func(*File) error, emit func() error) *visitor {
	return &visitor{
		run: r, resetPart: reset, each: each, emitPart: emit, resolver: r.paths.Resolver(),
		others: make(map[format.Ino]facts),
	}
}

func (v *visitor) reset() {
	v.problems, v.err = v.problems[:0], nil
	v.resetPart()
}

func (v *visitor) emit() error {
	for _, err := range v.problems {
		v.Report(err)
	}
	return v.emitPart()
}

// start turns to an inode. It copies the marks now, because they come before the names.
func (v *visitor) start(in *view.Inode) {
	v.file, v.facts = File{Inode: in, v: v}, facts{}
	if in.Nlink >= manyLinks {
		v.facts = v.others[in.Ino]
	}
	v.names.reset()
	v.marks.reset()
	if v.judge != nil && in.Type() == syscall.S_IFREG && in.Size > 0 {
		for name, value := range in.Xattrs(v.judge.wants) {
			v.marks.add(view.Name{Name: name})
			v.marks.add(view.Name{Name: value})
		}
	}
}

// allNames returns the names of the inode. Such loops may be nested, and may use the cursor.
func (v *visitor) allNames() iter.Seq[view.Name] {
	return func(yield func(view.Name) bool) {
		b := &v.names // keeps the first batch
		if len(b.names) == 0 {
			v.readNames(b, 0, 0)
		}
		for {
			for _, n := range b.names {
				if !yield(n) {
					return
				}
			}
			if len(b.names) < nameBatch {
				return
			}
			last := b.names[nameBatch-1]
			b = new(batch)
			v.readNames(b, last.Dir, last.Pos+1)
		}
	}
}

func (v *visitor) readNames(b *batch, dir format.Ino, pos uint64) {
	for n := range v.file.NamesFrom(dir, pos) {
		b.add(n)
		if len(b.names) == nameBatch {
			return
		}
	}
}

// dir returns a directory of the inode's view, or nil after it has noted why not.
func (v *visitor) dir(ino format.Ino) *paths.Dir {
	if known := v.file.Dir; known != nil && known.Ino == ino {
		return known
	}
	d, err := v.resolver.Dir(v.file.View(), ino)
	switch n := len(v.problems); {
	case err == nil:
	case !errors.As(err, new(*paths.NoPath)):
		v.err = err
	case n == 0 || v.problems[n-1] != err:
		v.problems = append(v.problems, err)
	}
	return d
}

// rootsAbove returns the roots that reach the entries of a directory, with their own directories.
func (v *visitor) rootsAbove(d *paths.Dir) iter.Seq2[*Root, *paths.Dir] {
	return func(yield func(*Root, *paths.Dir) bool) {
		for up := d; up != nil && up.Top != nil && v.reaches(d.Depth-up.Top.Depth+1); up = up.Top.Parent {
			roots := v.Roots
			if len(roots) > 1 {
				roots = v.roots[up.Top.Ino]
			}
			for _, root := range roots {
				if !yield(root, up.Top) {
					return
				}
			}
		}
	}
}

// visitNames visits an inode of a scan under its names below the roots.
func (v *visitor) visitNames(in *view.Inode) error {
	if in.Nlink == 0 || in.Ino == format.RootIno {
		return nil
	}
	v.start(in)
	f := &v.file
	if v.want.Once && v.want.NoPaths && v.isWhole() {
		return v.call()
	}
	for n := range v.allNames() {
		dir := v.dir(n.Dir)
		for root, top := range v.rootsAbove(dir) {
			f.Root, f.Dir, f.Top, f.Name, f.pos = root, dir, top, n.Name, n.Pos
			if err := v.visit(); err != nil {
				return err
			}
		}
	}
	return v.err
}

// visit passes the file on, unless it counts under another name.
func (v *visitor) visit() error {
	if v.want.Once && !v.isFirst() {
		return v.err
	}
	return v.call()
}

func (v *visitor) call() error {
	err := v.each(&v.file)
	if v.err != nil {
		return v.err
	}
	return err
}

// remember keeps the facts of an inode with many names for its next visit.
func (v *visitor) remember() {
	if v.file.Nlink >= manyLinks && v.file.Type() != syscall.S_IFDIR && v.err == nil {
		if len(v.others) > remembered {
			clear(v.others)
		}
		v.others[v.file.Ino] = v.facts
	}
}

// isFirst reports whether no visit of the inode has an earlier place than this one.
func (v *visitor) isFirst() bool {
	f := &v.file
	if len(v.Roots) == 1 && (f.Nlink == 1 || f.Type() == syscall.S_IFDIR) {
		return true
	}
	here := place{f.Root.Index, f.Dir, f.pos}
	if !v.facts.hasFirst {
		first := here
		try := func(p place) {
			if p.compare(first) < 0 {
				first = p
			}
		}
		for _, root := range v.roots[f.Ino] {
			try(place{root: root.Index})
		}
		for n := range v.allNames() {
			if v.inside != nil && !v.inside[n.Dir] {
				continue
			}
			dir := v.dir(n.Dir)
			for root := range v.rootsAbove(dir) {
				try(place{root.Index, dir, n.Pos})
			}
		}
		v.facts.hasFirst, v.facts.first = true, first
	}
	return v.facts.first.compare(here) == 0
}

// verdict returns the facts with the state.
func (v *visitor) verdict() *facts {
	if v.facts.isJudged || v.judge == nil || v.file.Type() != syscall.S_IFREG {
		return &v.facts
	}
	xattrs := make([]client.Xattr, len(v.marks.names)/2)
	for i := range xattrs {
		xattrs[i] = client.Xattr{Name: string(v.marks.names[2*i].Name), Value: v.marks.names[2*i+1].Name}
	}
	isLost := false
	v.facts.state, v.facts.destinations = v.judge.of(v.file.Inode, xattrs, func(yield func(string) bool) {
		for n := range v.allNames() {
			dir := v.dir(n.Dir)
			if dir == nil {
				isLost = true
				dir = &paths.Dir{}
			}
			if v.path = append(dir.AppendPath(v.path[:0], nil), n.Name...); !yield(string(v.path)) {
				return
			}
		}
	})
	v.facts.isJudged = true
	if isLost {
		v.facts.state = Unknown
	}
	return &v.facts
}
