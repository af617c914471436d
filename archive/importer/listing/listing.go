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
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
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

	TarDirs       bool     // like Tar, but the members of each tar file go into a directory of its name
	Delete        bool     // remove the names that have vanished at the source, unless a user has changed them
	DeleteAbsent  bool     // like Delete, and also for the names that an earlier run has called absent
	Exclude       []string // patterns of the paths to leave out
	Take          []string // patterns of the paths where the state of the source replaces that of users
	OneFileSystem bool     // leave out the file systems that are mounted below the source
	IgnoreCtime   bool     // size and mtime alone show whether the data of a file has changed
	Metadata      bool     // take times, modes and owners from the metadata of a bucket's objects
}

// Form returns the form of the ledger of an import.
func (q *Request) Form() ledger.Form {
	switch {
	case q.List != nil:
		return ledger.Lists
	case q.Tar:
		return ledger.Tars
	}
	return ledger.Objects
}

// Scope returns the options with which a later listing sees the same objects.
func (q *Request) Scope() ledger.Scope {
	s := ledger.Scope{OneFileSystem: q.OneFileSystem, IgnoreCtime: q.IgnoreCtime}
	for _, pattern := range q.Exclude {
		s.Exclude = append(s.Exclude, container.Name(pattern))
	}
	return s
}

// Classes of items. Two items of one source and name are the same entry only within a class.
const (
	WholeObject = iota + 1 // the name is the key of the object
	Member                 // a member of a tar file
	Described              // any other line of a list
)

// Item is a name that an import makes. A file with data has its origin as its one copy.
type Item struct {
	container.Entry
	Name  container.Name // a path below the top of the import, without ".."; "." is the top
	Group container.Name // the same for the hard links of a file in this run; empty if it has one name
	Print uint64         // a fingerprint, which changes with the file at the source
	Data  uint64         // the same without the owners, the mode, the xattrs and the ctime
	Key   string         // the object that has the item, unless its key is the name
	Class uint64
	Line  int // the number of the line, if the item is from a list
	// LacksMode says that the mode is only a default, since the source has none.
	LacksMode bool

	// These come from a list, and must fit an offline file that exists.
	HasMtime    bool
	DataVersion uint64 // 0 for any
}

// IsImplied reports whether an item is a directory that the source has only in the paths of others.
func (it *Item) IsImplied() bool { return it.Print == 0 }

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
	// HasOldRemarks says that [Lister.Resolves] will be called.
	HasOldRemarks bool

	// Run sets these.
	Digest    ledger.Digest
	Rows      uint64 // the rows of the list
	FirstName string // the name in its first good row

	byName  *spill.Map // see order.go
	remarks *spill.Map // records, by their keys
	doubts  *spill.Map // the keys and names at and below which the listing may lack something
	mounts  *spill.Map // [source.Object.Mount], by key
	members *spill.Map // the last member of each name
	objects *spill.Map // the objects behind a list, or the tar files, by their ledger keys
	named   *spill.Map // what the rows of a list have named, see coverage.go
	serial  uint64
	owners  map[string]owner
}

// Run finds all items. Its memory does not grow with them.
func (l *Lister) Run(ctx context.Context) (err error) {
	for _, m := range []**spill.Map{&l.byName, &l.remarks, &l.doubts, &l.mounts, &l.members, &l.objects, &l.named} {
		*m = l.Space.NewMap()
	}
	l.owners = make(map[string]owner)
	switch l.Form() {
	case ledger.Lists:
		err = l.readList(ctx)
	case ledger.Tars:
		err = l.readTars(ctx)
	default:
		err = l.readObjects(ctx)
	}
	return cmp.Or(err, l.Space.Err())
}

// IsTree reports whether the source is a file system.
func (l *Lister) IsTree() bool {
	_, ok := l.Source.(source.Tree)
	return ok
}

// Remark notes an entry that does not become an item. The record needs no tag if its name, kind and
// object tell it from others.
func (l *Lister) Remark(r ledger.Record) {
	r.Name = r.Name[:min(len(r.Name), unix.PathMax)]
	r.Why = fmt.Sprintf("%.1000s", r.Why)
	r.Tag = spill.Key(xxhash.Sum64String(fmt.Sprintln(r.Kind, r.Object, r.Tag)))
	l.remarks.Put(r.Key(), r.Encode())
}

// leaveOut notes an object that the listing has not read, or not to its end.
func (l *Lister) leaveOut(kind ledger.Kind, o *source.Object, why error) {
	l.doubts.Put(o.Key, "")
	l.Remark(ledger.Record{Name: o.Key, Kind: kind, About: xxhash.Sum64String(o.Stamp), Why: why.Error()})
}

// Remarks returns the remarks, which are complete after [Lister.Items].
func (l *Lister) Remarks(yield func(ledger.Record) bool) {
	for _, value := range l.remarks.Scan("") {
		if r, _ := ledger.Decode(value); !yield(r) {
			return
		}
	}
}

// Resolves reports whether this listing shows that a remark of an earlier run no longer holds.
func (l *Lister) Resolves(r *ledger.Record) bool {
	switch {
	case l.remarks.Has(r.Key()):
		return false
	case l.List == nil:
		return r.Kind == ledger.Excluded || !l.MayLack(r) && (r.Mount == 0 || r.Mount == l.MountOf(r))
	case r.Kind == ledger.Hidden:
		return l.named.Has(namedData + spill.Key(r.About))
	case r.Name == ".": // see [Lister.AboutList]
		return l.Rows >= r.About && l.named.Has(namedPath+r.Object) ||
			r.Object == "" && l.FirstName != "" && l.Rows == r.About
	case r.Kind == ledger.Excluded && l.named.Has(namedDir+r.Name):
		return true
	}
	return l.named.Has(namedPath + r.Name)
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
	if isWhole && o.Holes >= container.BlockSize {
		at.Form = source.SparseFile
		c.Stored = max(o.Size-o.Holes, 1)
	}
	c.Object = at.String()
	it.Copies = []container.Copy{c}
}

// MaxPath is the length of the longest name of an item, in bytes.
const MaxPath = 4 * unix.PathMax

// cleanPath returns a path that cannot lead upwards. Like tar, it takes an absolute one as
// relative.
func cleanPath(name string) (string, error) {
	if len(name) > MaxPath {
		return "", unix.ENAMETOOLONG
	}
	for part := range strings.SplitSeq(name, "/") {
		if part == ".." || strings.Contains(part, "\x00") {
			return "", errors.New(`a path must not contain ".." or a zero byte`)
		}
	}
	return path.Clean(strings.TrimLeft(name, "/")), nil
}

// complete checks an item, and gives it its name and its print. identity stands for its data,
// and lasting does so without the ctime and the inode.
func (l *Lister) complete(it *Item, name, identity, lasting string) error {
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
	limit := nfs4Limit(it.Xattrs)
	it.Xattrs = slices.DeleteFunc(it.Xattrs, func(x container.Xattr) bool {
		if !IsPortable(x.Name) {
			l.Env.Rare.Warn("xattr", "the import leaves out an xattr that belongs to another file system",
				"path", name, "xattr", x.Name)
		}
		return !IsPortable(x.Name)
	})
	it.Print = Print(&it.Entry, identity)
	it.Data = Print(&container.Entry{Mode: it.Type(), Size: it.Size, Rdev: it.Rdev, Target: it.Target}, lasting)
	it.Mode &= limit
	it.followACL()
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
