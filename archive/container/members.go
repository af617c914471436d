// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/base/pax"
	"scoutfs/format"
)

// Tree is what a [Writer] must know so that tar can unpack its object on top of all earlier ones.
type Tree interface {
	// Directory returns the directory ino, which gets members at a path, or nil if it is unknown.
	Directory(ino format.Ino, path string) *Entry
	// WasDirectory reports whether this object or another one has members below a path.
	WasDirectory(path string) bool
}

// SetTree makes the object fit for recovery with tar, as doc/design/archive.md#members-for-tar
// describes it. It must precede the first member.
func (w *Writer) SetTree(t Tree) {
	w.tree = t
	w.anchors = make(map[string]*tar.Header)
}

const (
	anchorDir = Dir + "/inodes/"
	lostDir   = "lost+found"
)

// openDir is a directory whose member is written, and whose place no later member has taken.
type openDir struct {
	path          string
	hasDefaultACL bool
}

// AddNames writes the members of an inode without data and without an entry of the index. The names
// of a file with data become hard links to the anchor of a copy in an earlier object, if it has
// one.
func (w *Writer) AddNames(e *Entry) error {
	if e.HasData() {
		if anchor := w.anchorOf(e); anchor != "" {
			return w.addLinks(e, e.Links, anchorDir+anchor)
		}
		return nil
	}
	if pax.Types[e.Type()] == 0 {
		return nil
	}
	h, err := w.start(e)
	if err == nil {
		err = writeHeader(&w.out, h)
	}
	if err != nil {
		return err
	}
	return w.addLinks(e, e.Links[min(len(e.Links), 1):], h.Name)
}

// anchorOf returns the anchor of the newest version of a file in the destination, if tar has made
// it by the time it reads this object.
func (w *Writer) anchorOf(e *Entry) (anchor string) {
	version := uint64(0)
	for _, c := range e.Copies {
		if w.tree == nil || c.Destination != w.destination || c.Version < version {
			continue
		}
		if c.Version > version {
			version, anchor = c.Version, ""
		}
		if c.Anchor != "" && c.Object < w.id && !c.Damaged {
			anchor = c.Anchor
		}
	}
	return anchor
}

// start prepares the place of an inode's first name, and returns the header that must come next.
func (w *Writer) start(e *Entry) (h *tar.Header, err error) {
	h, w.dirBytes = headerOf(e), 0
	if w.tree == nil || len(e.Links) == 0 {
		return h, nil
	}
	if h.Name, err = w.prepare(e, e.Links[0]); err != nil {
		return nil, err
	}
	if e.Type() == syscall.S_IFDIR {
		w.open = append(w.open, openDir{h.Name, h.PAXRecords[defaultACL] != ""})
	}
	// tar keeps an ACL that a file inherits, or that a directory has from an earlier object.
	if n := len(w.open); e.Type() == syscall.S_IFDIR || e.Type() != syscall.S_IFLNK && n > 0 &&
		w.open[n-1].hasDefaultACL {
		stateACL(h)
	}
	return h, nil
}

// addLinks writes names of an inode as hard links.
func (w *Writer) addLinks(e *Entry, links []Link, target string) (err error) {
	for _, l := range links {
		h := linkHeader(e, string(l.Path), target)
		if h.Name == e.Path() && h.Name == target {
			continue // the name was read twice during a rename, and bsdtar refuses such a link
		}
		if w.tree != nil {
			if h.Name, err = w.prepare(e, l); err != nil {
				return err
			}
		}
		if err := writeHeader(&w.out, h); err != nil {
			return err
		}
	}
	return nil
}

// prepare writes what must precede the member for a name, and returns the path of that member.
func (w *Writer) prepare(e *Entry, l Link) (string, error) {
	name := string(l.Path)
	for e.Type() != syscall.S_IFDIR && w.tree.WasDirectory(name) { // tar cannot remove that
		name = besides(name, e.Ino, l.Dir)
	}
	before := w.out.n
	if err := w.enter(path.Dir(name), l.Dir); err != nil {
		return "", err
	}
	w.dirBytes += w.out.n - before
	return name, w.writeAnchor(name)
}

// besides returns another path for the inode ino in the directory dir.
func besides(name string, ino, dir format.Ino) string {
	parent, base := path.Split(name)
	suffix := fmt.Sprintf(".~%d~", ino)
	if len(base)+len(suffix) > unix.NAME_MAX {
		base = fmt.Sprintf("%016x", xxhash.Sum64String(base))
	}
	if len(parent)+len(base)+len(suffix) >= unix.PathMax {
		parent = fmt.Sprintf("%s/%d/", lostDir, dir)
	}
	return parent + base + suffix
}

// enter writes a member for each directory down to dir that is not open. Such a member replaces a
// symbolic link, so tar writes nothing through one, whatever earlier members and objects have left.
func (w *Writer) enter(dir string, ino format.Ino) error {
	for len(w.open) > 0 && !strings.HasPrefix(dir+"/", w.open[len(w.open)-1].path+"/") {
		w.open = w.open[:len(w.open)-1]
	}
	if dir == "." {
		return nil
	}
	e, parent := w.tree.Directory(ino, dir), format.Ino(0)
	if len(w.open) > 0 && w.open[len(w.open)-1].path == dir {
		return nil
	}
	h := privateDir(dir)
	if e != nil {
		h = headerOf(e)
		if h.Name = dir; dir == fmt.Sprintf("%s/%d", lostDir, ino) {
			// Each level of a very deep tree has such a member, so it goes without a pax header.
			h.ModTime, h.AccessTime = h.ModTime.Truncate(time.Second), time.Time{}
		} else if len(e.Links) > 0 {
			parent = e.Links[0].Dir
			stateACL(h)
		}
	}
	if err := w.enter(path.Dir(dir), parent); err != nil {
		return err
	}
	if err := w.writeAnchor(dir); err != nil {
		return err
	}
	w.open = append(w.open, openDir{dir, h.PAXRecords[defaultACL] != ""})
	return writeHeader(&w.out, h)
}

func privateDir(name string) *tar.Header {
	return &tar.Header{Format: tar.FormatPAX, Typeflag: tar.TypeDir, Name: name, Mode: 0o700}
}

// finish completes a file whose data member has a name: it gets its other names, and an anchor.
func (w *Writer) finish(m addedFile, name string) error {
	m.name = name
	w.files = append(w.files, m)
	if w.tree != nil {
		m.copy.Anchor = fmt.Sprintf("%016x/%d/%d", w.fsid, m.entry.Ino/1e6, m.entry.Ino)
		w.anchors[name] = linkHeader(m.entry, anchorDir+m.copy.Anchor, name)
	}
	if err := w.addLinks(m.entry, m.entry.Links[min(len(m.entry.Links), 1):], name); err != nil || w.tree == nil {
		return err
	}
	link := counter{w: io.Discard}
	err := writeHeader(&link, linkHeader(m.entry, anchorDir+m.copy.Anchor, name))
	m.copy.Overhead = w.dirBytes + link.n
	return err
}

// linkHeader repeats the attributes of the file, because Python's tarfile applies those of a hard
// link. The time has whole seconds, since a fraction would cost each link a pax header.
func linkHeader(e *Entry, name, target string) *tar.Header {
	return &tar.Header{
		Format: tar.FormatPAX, Typeflag: tar.TypeLink, Name: name, Linkname: target,
		Mode: int64(e.Mode & 0o7777), Uid: int(e.UID), Gid: int(e.GID), ModTime: time.Unix(e.Mtime[0], 0),
	}
}

// writeAnchor writes the anchor of the data member with a name, if that is still to do. Anchors
// wait until the end, or until another member takes the name: GNU tar sets the times of a directory
// as soon as a member lies outside of it.
func (w *Writer) writeAnchor(name string) error {
	anchor, ok := w.anchors[name]
	if !ok {
		return nil
	}
	delete(w.anchors, name)
	if !w.hasAnchorDir { // anchors would let users get around the modes of directories
		if err := writeHeader(&w.out, privateDir(Dir)); err != nil {
			return err
		}
		w.hasAnchorDir = true
	}
	return writeHeader(&w.out, anchor)
}

func (w *Writer) writeAnchors() error {
	for _, name := range slices.Sorted(maps.Keys(w.anchors)) {
		if err := w.writeAnchor(name); err != nil {
			return err
		}
	}
	return nil
}
