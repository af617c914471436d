// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/btree/view"
	viewpaths "scoutfs/btree/view/paths"
	"scoutfs/client"
	"scoutfs/format"
)

const (
	// scanWorkers read ahead of the one goroutine at a time that visits. Each holds a few MiB.
	scanWorkers = 4
	// scanMetadata is how many bytes of names and xattrs a scan takes of one inode.
	scanMetadata = 1 << 20
)

// Moment is a time before a view was opened. The view has all that had changed until then.
type Moment struct {
	Seq  uint64 // the value for [container.Entry.Seq]
	Seen int64  // the value for [container.Entry.Seen]
}

// Scan reads all inodes from a view. It takes no lock. If the volume reuses the blocks of the view,
// the remaining inodes come from a newer one, each with the paths that it has there.
//
// Visit and Others are called one at a time, in the order of the inode numbers. Together they cover
// each inode that [Table.Examine] would return, and that exists during the whole scan.
type Scan struct {
	View   *view.View
	Moment Moment
	Detail Detail
	Visit  func(*File) error // must not keep the file or its slices
	// Others gets the numbers that the caller must read through the mount: inodes that damage hides
	// or cuts off from the root, those with very many names or xattrs, and all remaining ones if
	// the device fails.
	Others func(first, last format.Ino) error
}

// scanner is a running [Scan].
type scanner struct {
	Scan
	*Table
	paths *viewpaths.Paths

	next    format.Ino      // all smaller numbers are done
	lost    [][2]format.Ino // the ranges that Others has not got yet
	failure error           // the error that Visit or Others has returned
	lastDir *viewpaths.Dir  // the last one whose path was needed
	path    string          // the path of lastDir
	file    File            // the file that is being visited
}

// scanned is an inode without its paths, which can take far more memory than its items.
type scanned struct {
	File
	names   []client.Name
	dirs    []*viewpaths.Dir // the directory of each element of names
	isOther bool
}

// scanPart is the inodes of one piece of the view.
type scanPart struct {
	inodes   []scanned
	resolver *viewpaths.Resolver
	xattrs   []client.Xattr // the xattrs of one inode
	values   []byte         // the memory for the values of xattrs
}

// Reset implements [view.Part].
func (p *scanPart) Reset() {
	if p.values == nil { // a dump would write an empty value as null
		p.values = []byte{}
	}
	p.inodes, p.values = p.inodes[:0], p.values[:0]
}

// add returns an empty element with the memory of an earlier one, unless that was large.
func (p *scanPart) add() *scanned {
	p.inodes = slices.Grow(p.inodes, 1)[:len(p.inodes)+1]
	it := &p.inodes[len(p.inodes)-1]
	*it = scanned{
		File:  File{Entry: container.Entry{Copies: reuse(it.Copies)}, Marks: Marks{totals: reuse(it.totals)}},
		names: reuse(it.names), dirs: reuse(it.dirs),
	}
	return it
}

func reuse[T any](list []T) []T {
	if cap(list) > 8 {
		return nil
	}
	return list[:0]
}

// Scan runs a scan. It fails only if ctx is done, or with an error of Visit or Others.
func (t *Table) Scan(ctx context.Context, o Scan) error {
	s := &scanner{Scan: o, Table: t, next: format.RootIno}
	s.paths = viewpaths.New(ctx, viewpaths.Options{Avoid: t.env.Volume.Contains})
	s.paths.Warn = func(err error) { t.env.Log.Warn("a scan of all inodes takes longer", "err", err) }
	defer s.paths.Close()
	lose := func(first, last format.Ino, _ *view.Damage) error {
		s.lost = append(s.lost, [2]format.Ino{max(first, format.RootIno), last})
		return nil
	}
	options := view.Options{First: format.RootIno, Follow: true, Lost: lose, Workers: scanWorkers}
	_, err := view.Scan(ctx, o.View, options, s.collect, func(p *scanPart) error {
		s.failure = s.emit(p)
		return s.failure
	})
	if stop := cmp.Or(s.failure, ctx.Err()); stop != nil || err == nil {
		return stop
	}
	t.env.Log.Warn("cannot go on reading the metadata device, reading the other inodes through the mount", "err", err)
	return s.others(s.next, o.View.Super().NextIno-1)
}

// collect decodes an inode. Many goroutines call it at once.
func (s *scanner) collect(p *scanPart, in *view.Inode) error {
	it := p.add()
	f := &it.File
	f.Ino, f.Seq, f.Seen = in.Ino, s.Moment.Seq, s.Moment.Seen
	attrs := client.AttrsOf(in.Ino, &in.Inode)
	f.takeAttrs(&attrs)
	p.xattrs = p.xattrs[:0]
	for name, value := range in.Xattrs(s.wantsXattr) {
		if f.weight += len(name) + len(value) + itemOverhead; f.weight > scanMetadata {
			break
		}
		p.values = append(p.values, value...)
		p.xattrs = append(p.xattrs, client.Xattr{Name: string(name), Value: p.values[len(p.values)-len(value):]})
	}
	size := f.weight
	for n := range in.Names() {
		it.names = append(it.names, client.Name{Dir: n.Dir, Pos: n.Pos, Name: string(n.Name)})
		if size += len(n.Name) + itemOverhead; size > scanMetadata && len(it.names) > 1 {
			break
		}
	}
	if s.isLeftOut(in.Ino, it.names) {
		p.inodes = p.inodes[:len(p.inodes)-1]
		return nil
	}
	if it.isOther = size > scanMetadata; !it.isOther {
		p.xattrs = summarizeSums(&in.Inode, p.xattrs)
		f.takeXattrs(p.xattrs)
		if s.Detail != Brief && f.Type() == unix.S_IFLNK {
			f.Target = container.Name(in.Target())
		}
		err := s.findDirs(p, in.View(), it)
		if it.isOther = errors.As(err, new(*viewpaths.NoPath)); err != nil && !it.isOther {
			return err
		}
	}
	return nil
}

func (s *scanner) wantsXattr(name []byte) bool {
	if format.IsOfSums(name) {
		return format.IsSummarized(string(name))
	}
	return s.Detail != Brief || !client.IsUserXattr(string(name))
}

// summarizeSums replaces the xattrs of the read checksums by those that a mount would show.
func summarizeSums(in *format.Inode, list []client.Xattr) []client.Xattr {
	firstCopied := format.FirstCopied(in, func(name string) []byte {
		if i := slices.IndexFunc(list, func(x client.Xattr) bool { return x.Name == name }); i >= 0 {
			return list[i].Value
		}
		return nil
	})
	list = slices.DeleteFunc(list, func(x client.Xattr) bool { return format.IsOfSums(x.Name) })
	format.EachOfSummary(firstCopied, in.DataVersion, func(name string, value []byte) bool {
		list = append(list, client.Xattr{Name: name, Value: value})
		return true
	})
	return list
}

func (s *scanner) findDirs(p *scanPart, v *view.View, it *scanned) error {
	if p.resolver == nil {
		p.resolver = s.paths.Resolver()
	}
	for _, n := range it.names {
		d, err := p.resolver.Dir(v, n.Dir)
		if err != nil {
			return err
		}
		it.dirs = append(it.dirs, d)
	}
	return nil
}

func (s *scanner) emit(p *scanPart) error {
	for i := range p.inodes {
		it := &p.inodes[i]
		if err := s.passLost(it.Ino); err != nil {
			return err
		}
		if err := s.visit(it); err != nil {
			return err
		}
	}
	return s.passLost(format.Ino(format.MaxKeyU64))
}

// passLost passes on the lost ranges below a number.
func (s *scanner) passLost(end format.Ino) error {
	for ; len(s.lost) > 0 && s.lost[0][0] < end; s.lost = s.lost[1:] {
		if err := s.others(s.lost[0][0], s.lost[0][1]); err != nil {
			return err
		}
	}
	return nil
}

func (s *scanner) others(first, last format.Ino) error {
	if first > last {
		return nil
	}
	s.next = last + 1
	return s.Others(first, last)
}

func (s *scanner) visit(it *scanned) error {
	if it.isOther {
		return s.others(it.Ino, it.Ino)
	}
	s.next = it.Ino + 1
	f := &s.file
	links, rulePaths := reuse(f.Links), reuse(f.rulePaths)
	*f = it.File
	f.Links, f.rulePaths = links, rulePaths
	l := linker{File: f}
	for i, n := range it.names {
		l.add(n, s.pathOf(it.dirs[i]))
	}
	l.finish()
	if s.setRule(f) != nil {
		return nil // it is below the state directory
	}
	return s.Visit(f)
}

// pathOf is [paths.of] for a directory of a view.
func (s *scanner) pathOf(d *viewpaths.Dir) string {
	switch {
	case d == s.lastDir:
	case d.Parent == s.lastDir && s.lastDir != nil:
		s.path = subdir(s.path, d.Name)
	default:
		s.path = string(d.AppendPath(nil, nil))
		if len(s.path) > maxRulePath {
			s.path = s.path[:maxRulePath+strings.IndexByte(s.path[maxRulePath:], '/')+1]
		}
	}
	s.lastDir = d
	return s.path
}
