// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"errors"
	"math"

	"golang.org/x/sys/unix"
)

// make makes an entry by ordinary calls.
func (s *treeSink) make(e *entry) error {
	if s.drafts.paths[e.path] {
		s.settle()
	}
	d := &draft{entry: e, fd: -1}
	if s.linksTo(e) {
		if d.first = s.copies[e.id]; d.first != nil && d.first.err == nil {
			e.linkTo = d.first.path
		} else {
			d.first = &firstCopy{path: e.path}
			s.copies[e.id] = d.first
		}
	}
	if e.isKept && e.linkTo == "" && !s.NoClobber {
		return nil
	}
	err := s.makeDraft(d)
	if err != nil {
		s.discard(d, err)
	}
	return except(err, errDeclined)
}

// errDeclined says that the user wants an existing file to stay.
var errDeclined = errors.New("the file exists")

func (s *treeSink) makeDraft(d *draft) error {
	if d.isKept && s.NoClobber {
		return errDeclined
	}
	dir, name, err := s.cursor.parent(d.path)
	if err != nil {
		return s.cannot("create", d.path, err)
	}
	if d.isDir() {
		return s.cannot("create", d.path, s.makeDir(d.entry, dir, name))
	}
	var old attributes
	if s.mustLook(d, dir) {
		d.hasLooked = true
		old, err = statAt(dir, name, unix.AT_SYMLINK_NOFOLLOW)
		d.replaces = err == nil
	}
	switch {
	case !d.replaces:
		err = except(err, unix.ENOENT)
	case s.NoClobber || s.Interactive && !s.Confirm("overwrite '"+join(s.path, d.path)+"'"):
		return errDeclined
	case s.Update && d.linkTo == "" && old.isRegular() && !isBefore(old.mtime, d.mtime):
		return nil // the file has appeared since the source looked for it
	case old.id == d.id || d.isLinkTo(&old):
		err = errSame
	case old.isDir() && s.isTar:
		s.settle() // drafts that wait could belong into the directory
		dir, _, err = s.cursor.parent(d.path)
	case old.isDir():
		err = unix.EISDIR
	case s.RemoveDestination && d.linkTo != d.path:
		err = unix.Unlinkat(dir, name, 0)
		d.replaces = false
	}
	if old.isSymlink() {
		defer s.cursor.closeFrom(0) // it may have passed through this name
	}
	switch {
	case err != nil:
		return s.cannot("create", d.path, err)
	case d.linkTo != "":
		s.submit(d, len(s.drafts.list) > 0)
		return nil
	case d.isRegular():
		return s.makeFile(d, dir, name, d.replaces && !s.isTar && !s.isShared(dir, name, old))
	}
	return s.makeNode(d, dir)
}

// isShared reports whether a name leads to a file whose other names must keep their contents, as
// those of a snapshot from cp -al. That is so for a copy that keeps hard links.
func (s *treeSink) isShared(dir int, name string, old attributes) bool {
	if old.isSymlink() {
		old, _ = statAt(dir, name, 0)
	}
	return s.Keep&KeepLinks != 0 && old.hasLinks()
}

// mustLook reports whether the sink has to know what has the name of a draft before it makes the
// draft. On a volume that costs a request, and a draft that gets its name at once meets it anyway.
func (s *treeSink) mustLook(d *draft, dir int) bool {
	if !s.isTar {
		parent, _ := split(d.path)
		return !s.newDirs[parent]
	}
	if !s.isVolume || s.present != nil || len(s.drafts.list) > 0 {
		return true
	}
	var st unix.Statx_t
	err := unix.Statx(dir, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st)
	return err != nil || unix.Mkdev(st.Dev_major, st.Dev_minor) != s.device
}

// passesNoACL reports whether new files in the directory of a path are known to inherit no ACL.
func (s *treeSink) passesNoACL(dir int, path string) bool {
	last := &s.lastDir
	if parent, _ := split(path); !last.isKnown || last.path != parent {
		_, err := unix.Getxattr(procPath(dir), defaultACL, nil)
		last.path = parent
		last.isKnown = true
		last.lacksACL = err == unix.ENODATA
	}
	return last.lacksACL
}

var errSame = errors.New("it is the same file as its source")

// isLinkTo reports whether the entry is a symbolic link that leads to an inode. It must not take
// the place of that inode.
func (e *entry) isLinkTo(old *attributes) bool {
	if !e.isSymlink() {
		return false
	}
	a, err := statAt(unix.AT_FDCWD, e.origin(), 0)
	return err == nil && a.id == old.id
}

func (s *treeSink) makeDir(e *entry, dir int, name string) error {
	err := unix.Mkdirat(dir, name, s.firstMode(e)&0o7777)
	if err == unix.EEXIST {
		var old attributes
		switch old, err = statAt(dir, name, unix.AT_SYMLINK_NOFOLLOW); {
		case err != nil:
			return err
		case old.id == e.id:
			return errSame
		case old.isDir():
			s.foundDir(e, old.mode&0o7000)
			return nil
		case e.isImplied || s.isTar && s.NoClobber:
			return nil
		case !s.isTar:
			return unix.ENOTDIR
		}
		if err := unix.Unlinkat(dir, name, 0); err != nil {
			return err
		}
		err = unix.Mkdirat(dir, name, s.firstMode(e)&0o7777)
		s.cursor.closeFrom(0)
	}
	if err == nil {
		s.madeDir(e)
	}
	return err
}

// foundDir follows a directory that exists. Only cp needs to know its bits 07000.
func (s *treeSink) foundDir(e *entry, special uint32) {
	s.noteRealDir(e)
	if e.isImplied || s.isTar && s.NoClobber {
		return
	}
	e.isOld = true
	delete(s.newDirs, e.path)
	s.special[e.path] = special
	s.dirs = append(s.dirs, e)
	if s.isTar { // cp -v names only the directories that it makes
		s.done(e)
	}
}

// makeNode makes a symbolic link or a special file.
func (s *treeSink) makeNode(d *draft, dir int) error {
	err := d.makeTemporary(dir, func(name string) error {
		if d.isSymlink() {
			return unix.Symlinkat(d.target, dir, name)
		}
		return unix.Mknodat(dir, name, s.firstMode(d.entry), int(d.rdev))
	})
	if err == nil {
		d.fd, err = openAt(dir, d.temporary, unix.O_PATH|unix.O_NOFOLLOW)
	}
	d.now, _ = stat(d.fd)
	d.own = d.now.id
	if err == nil && (d.now.kind() != d.kind() || d.now.hasLinks()) {
		err = errors.New("another program has replaced it")
	}
	if err != nil {
		return s.cannot("create", d.path, err)
	}
	s.report(s.apply(&d.inode, d.path, &d.attributes, s.Keep))
	s.submit(d, false)
	return nil
}

// makeFile makes a regular file. If it overwrites one, the result is that of writing into that
// file.
func (s *treeSink) makeFile(d *draft, dir int, name string, overwrites bool) error {
	c, err := s.opener.open(d.entry)
	if err != nil {
		return err
	}
	defer c.close()
	if overwrites && !s.imitate(d, dir, name) {
		s.discard(d, nil)
		old, err := openAt(dir, name, unix.O_WRONLY)
		if err == nil {
			defer unix.Close(old)
			return s.writeInPlace(old, c)
		}
		if !s.Force || err == unix.ENOENT {
			return s.cannot("create", d.path, err)
		}
	}
	if d.fd < 0 {
		firstMode := s.firstMode(d.entry)
		lastMode := firstMode
		if s.Keep&KeepMode != 0 {
			lastMode = d.mode
		}
		if err := d.create(dir, firstMode, lastMode); err != nil {
			return s.cannot("create", d.path, err)
		}
		d.lacksACLs = s.Keep&KeepNoACL != 0 && s.passesNoACL(dir, d.path)
	}
	if err := s.write(d.fd, c); err != nil {
		return err
	}
	s.report(s.apply(&d.inode, d.path, &d.attributes, s.Keep))
	// A volume commits changes in their order, so there a name never precedes its data.
	s.submit(d, !s.volumes.has(d.own.dev, d.fd))
	return nil
}

// imitate creates a draft with the attributes of the file that has its name. It reports whether the
// draft can take that place: not if the user may not write the file, or if the file has other names
// or another owner, or is a mount point.
func (s *treeSink) imitate(d *draft, dir int, name string) bool {
	fd, err := openAt(dir, name, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var st unix.Statx_t
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st)
	const fixed = unix.STATX_ATTR_MOUNT_ROOT | unix.STATX_ATTR_APPEND
	if err != nil || st.Mode&unix.S_IFMT != unix.S_IFREG || st.Attributes&fixed != 0 {
		return false
	}
	if unix.Faccessat(dir, name, unix.W_OK, unix.AT_EACCESS) != nil {
		return false
	}
	old, err := describe(fd, KeepAll)
	if err != nil || old.hasLinks() || d.create(dir, old.mode&0o700, old.mode) != nil {
		return false
	}
	d.lacksACLs = s.passesNoACL(dir, d.path)
	if s.apply(&d.inode, d.path, &old, KeepAll&^KeepTimes|NeedOwner) != nil {
		return false
	}
	d.now = attributes{mode: old.mode, uid: old.uid, gid: old.gid}
	return true
}

func (s *treeSink) writeInPlace(fd int, c *contents) error {
	old, err := stat(fd)
	switch {
	case err != nil:
	case old.id == c.id:
		err = errSame
	case old.isRegular():
		err = unix.Ftruncate(fd, 0)
	default: // a device or a pipe has no holes, and O_DIRECT would change what a pipe does
		c.spans = []span{{0, math.MaxInt64}}
		c.isSparse = false
		c.size = int64(len(c.data))
	}
	if err != nil {
		return s.cannot("create", c.path, err)
	}
	if err := s.write(fd, c); err != nil {
		return err
	}
	if old.isRegular() {
		s.report(s.cannot("write", c.path, flush(fd)))
		s.report(s.apply(&inode{fd: fd}, c.path, &c.attributes, s.Keep))
	}
	s.done(c.entry)
	return nil
}

// flush returns the errors that a file system such as NFS reports only when a file is closed.
func flush(fd int) error {
	other, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return unix.Close(other)
}
