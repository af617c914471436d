// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package listing finds the files that an import makes: the objects of a source, the members of its
// tar files, or the lines of a list. It trusts none of these.
package listing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/source"
	"scoutfs/internal/base/spill"
)

// Request says what an import does.
type Request struct {
	Address  string    // the address of the source
	Dir      string    // the directory that gets the files
	Tar      bool      // the members of the source's tar files become the files
	List     io.Reader // a list that describes the files; may be nil
	Again    bool      // also add the files that an earlier run has added, and that are missing
	DryRun   bool
	Progress func() // is called for each entry that is read or made; may be nil
}

// Item is a name that an import makes. A file with data has its origin as its one copy.
type Item struct {
	container.Entry
	Name  container.Name // a path below the top of the import, without ".."; "." is the top
	Group container.Name // see [source.Object.Group]
	Print uint64         // a fingerprint, which changes with the file at the source
	Line  int            // the number of the line, if the item is from a list

	// These come from a list, and must fit an offline file that exists.
	HasMtime    bool
	DataVersion uint64 // 0 for any
}

// Label names an item in messages.
func (it *Item) Label() string {
	if it.Line > 0 {
		return fmt.Sprintf("line %d: %s", it.Line, it.Name)
	}
	return string(it.Name)
}

// Lister finds the items of one import.
type Lister struct {
	Request
	Env        *env.Env
	Source     source.Source
	SourceName string
	Space      *spill.Space
	Fail, Skip func(what string, why error)
	// Emit gets each directory before its entries, and the files in the order of their data.
	Emit func(*Item) error

	byName *spill.Map // see order.go
	serial uint64
	owners map[string]owner
}

// Run finds all items. Its memory does not grow with them.
func (l *Lister) Run(ctx context.Context) (err error) {
	l.byName = l.Space.NewMap()
	l.owners = make(map[string]owner)
	switch {
	case l.List != nil:
		err = l.readList(ctx)
	case l.Tar:
		err = l.readTars(ctx)
	default:
		err = l.readObjects(ctx)
	}
	if err := env.First(err, l.Space.Err()); err != nil {
		return err
	}
	return l.emitInOrder(ctx)
}

func (l *Lister) isTree() bool {
	_, ok := l.Source.(source.Tree)
	return ok
}

func (l *Lister) readObjects(ctx context.Context) error {
	return l.Source.List(ctx, func(o *source.Object) error {
		it := &Item{Entry: o.Entry, Group: container.Name(o.Group)}
		l.setOrigin(it, o, 0, true)
		if err := env.First(o.Err, l.complete(it, o.Key, cmp.Or(o.Group, o.Key)+"\x00"+o.Stamp)); err != nil {
			l.Fail(o.Key, err)
		} else if l.isTree() { // it has no better order, and no name twice
			return l.Emit(it)
		} else {
			l.add(it)
		}
		return env.First(ctx.Err(), l.Space.Err())
	})
}

// setOrigin says that the data of an item is at an offset of an object.
func (l *Lister) setOrigin(it *Item, o *source.Object, offset int64, isWhole bool) {
	if it.Type() != unix.S_IFREG || it.Size == 0 {
		it.Size = 0
		return
	}
	it.Version = 1
	at := source.Locator{Position: o.Position, Key: o.Key, Stamp: o.Stamp}
	c := container.Copy{
		Destination: source.Prefix + l.SourceName, Version: it.Version, Offset: offset, Size: it.Size, Mtime: it.Mtime,
	}
	if isWhole && o.Holes >= layout.BlockSize {
		at.Form = source.SparseFile
		c.Stored = max(o.Size-o.Holes, 1)
	}
	c.Object = at.String()
	it.Copies = []container.Copy{c}
}

// cleanPath returns a path that cannot lead upwards. Like tar, it takes an absolute one as
// relative.
func cleanPath(name string) (string, error) {
	if len(name) > 4*unix.PathMax {
		return "", unix.ENAMETOOLONG
	}
	for part := range strings.SplitSeq(name, "/") {
		if part == ".." || strings.Contains(part, "\x00") {
			return "", errors.New(`a path must not contain ".." or a zero byte`)
		}
	}
	return path.Clean(strings.TrimLeft(name, "/")), nil
}

// complete checks an item, and gives it its name and its print. identity stands for its data.
func (l *Lister) complete(it *Item, name, identity string) error {
	name, err := cleanPath(name)
	switch {
	case err != nil:
		return err
	case name == "." && it.Type() != unix.S_IFDIR:
		return errors.New("a file has no name")
	case it.Type() == unix.S_IFLNK && it.Target == "":
		return errors.New("a symbolic link has no target")
	}
	it.Name = container.Name(name)
	it.Xattrs = slices.DeleteFunc(it.Xattrs, func(x container.Xattr) bool {
		if !IsPortable(x.Name) {
			l.Env.Rare.Warn("xattr", "the import leaves out an xattr that belongs to another file system",
				"path", name, "xattr", x.Name)
		}
		return !IsPortable(x.Name)
	})
	it.Print = Print(&it.Entry, identity)
	return nil
}

// IsPortable reports whether an import takes an xattr. A source must not forge the marks and the
// totals of this volume.
func IsPortable(xattr container.Name) bool {
	space, _, _ := strings.Cut(string(xattr), ".")
	return space == "user" || space == "trusted" || space == "security" ||
		xattr == aclXattr+"access" || xattr == aclXattr+"default"
}

// Print returns a checksum of a text, and of the attributes that a read leaves alone.
func Print(e *container.Entry, text string) uint64 {
	var xattrs uint64
	for _, x := range e.Xattrs {
		if IsPortable(x.Name) {
			xattrs += xxhash.Sum64String(string(x.Name) + "\x00" + string(x.Value))
		}
	}
	return xxhash.Sum64String(spill.Key(uint64(e.Mode), uint64(e.UID), uint64(e.GID), uint64(e.Size), e.Rdev, xattrs,
		uint64(e.Mtime[0]), uint64(e.Mtime[1])) + string(e.Target) + "\x00" + text)
}
