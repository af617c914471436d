// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
)

// builder makes inodes from entries. It prepares each in the member's directory and then renames it,
// so that an inode appears whole or not at all, and never replaces another.
type builder struct {
	*Restorer
	last format.Ino // the greatest that it has made
}

// create makes an inode with the given paths; its data is released. The error is EEXIST if the first
// path is taken.
func (b *builder) create(e *container.Entry, paths []string) error {
	const tmp = "new"
	v := b.env.Volume
	home, err := b.worker.Home()
	if err != nil {
		return err
	}
	var ino format.Ino
	if e.Type() == unix.S_IFLNK {
		ino, err = v.Symlink(home, tmp, string(e.Target))
	} else {
		ino, err = v.Mknod(home, tmp, e.Type()|0o600, e.Rdev)
	}
	if err != nil {
		return err
	}
	if err = b.fill(ino, e); err == nil {
		err = b.inParent(paths[0], func(dir format.Ino, name string) error { return v.Rename(home, tmp, dir, name) })
	}
	if err != nil {
		_ = v.Remove(home, tmp)
		return err
	}
	return b.finish(e, paths)
}

// isOther reports whether e has data, and a path has an inode that was not made from e.
func (b *builder) isOther(path string, e *container.Entry) bool {
	st, err := inode.Resolve(b.env.Volume, path)
	if !e.HasData() || err != nil {
		return false
	}
	attrs, err := b.env.Volume.Attrs(st.Ino)
	return err != nil || attrs.Crtime != e.Crtime
}

// finish does what must follow the rename. It can be repeated.
func (b *builder) finish(e *container.Entry, paths []string) error {
	if len(paths) == 1 && !e.Retention {
		return nil
	}
	v := b.env.Volume
	st, err := inode.Resolve(v, paths[0])
	if err != nil {
		return err
	}
	for _, path := range paths[1:] {
		if err := b.inParent(path, func(dir format.Ino, name string) error { return env.Ignore(v.Link(st.Ino, dir, name), unix.EEXIST) }); err != nil {
			return err
		}
	}
	if !e.Retention {
		return nil
	}
	if attrs, err := v.Attrs(st.Ino); err != nil || attrs.Retention {
		return err
	}
	return env.Wrap(v.SetAttrX(st.Ino, format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention}), "set retention")
}

// fill gives an inode the attributes and copies of e.
func (b *builder) fill(ino format.Ino, e *container.Entry) error {
	v := b.env.Volume
	if e.Type() == unix.S_IFREG || e.Type() == unix.S_IFDIR {
		if err := b.setData(ino, e); err != nil {
			return err
		}
	}
	if err := v.Chown(ino, e.UID, e.GID); err != nil { // first: it clears set-user-id and capabilities
		return err
	}
	if e.Type() != unix.S_IFLNK {
		if err := v.Chmod(ino, e.Mode&0o7777); err != nil {
			return err
		}
	}
	for _, x := range e.Xattrs {
		if inode.IsMark(string(x.Name)) {
			continue
		}
		if err := v.SetXattr(ino, string(x.Name), x.Value); err != nil {
			return fmt.Errorf("set xattr %s: %w", x.Name, err)
		}
	}
	return v.SetTimes(ino, e.Atime, e.Mtime)
}

func (b *builder) setData(ino format.Ino, e *container.Entry) error {
	v := b.env.Volume
	x := format.IocAttrX{
		Mask: (format.IocAttrCrtime | format.IocAttrProjectID) & v.AttrMask(), CrtimeSec: uint64(e.Crtime[0]), CrtimeNsec: uint32(e.Crtime[1]),
		ProjectID: e.Project, DataVersion: max(e.Version, 1), Size: uint64(e.Size),
	}
	if e.Size > 0 {
		x.Mask |= format.IocAttrDataVersion | format.IocAttrSize
	}
	if e.HasData() {
		x.Flags = format.IocAttrSizeOffline
	}
	if err := v.SetAttrX(ino, x); err != nil || !e.HasData() {
		return err
	}
	attrs, err := v.Attrs(ino)
	if err != nil {
		return err
	}
	if ino > b.last { // a dump must not stop below this inode
		if err := b.dir.Note("restored", &b.last); err != nil {
			return err
		}
		b.last = max(b.last, ino|(format.LockGroup-1))
		if err := b.dir.SetNote("restored", b.last); err != nil {
			return err
		}
	}
	for _, c := range e.Copies {
		c.DataSeq = attrs.DataSeq
		if err := b.inodes.AddCopy(ino, &c); err != nil {
			return err
		}
	}
	return nil
}

// inParent calls fn with the directory and the last name of a path, and makes directories that are
// missing. It follows no symbolic links: users own these directories, and must not lead root elsewhere.
func (b *builder) inParent(path string, fn func(dir format.Ino, name string) error) (err error) {
	if path = filepath.Clean(path); !filepath.IsLocal(path) || inode.IsBelow(path, container.Dir) {
		return fmt.Errorf("the path leaves the volume's files: %w", unix.EINVAL)
	}
	names, dir := strings.Split(path, "/"), format.RootIno
	for _, name := range names[:len(names)-1] {
		if dir, err = state.MakeDir(b.env.Volume, dir, name); err != nil {
			return err
		}
	}
	return fn(dir, names[len(names)-1])
}

// setTimes sets the times of a directory again, after its entries were made.
func (b *builder) setTimes(path string, e *container.Entry) error {
	st, err := inode.Resolve(b.env.Volume, path)
	if err != nil {
		return err
	}
	return b.env.Volume.SetTimes(st.Ino, e.Atime, e.Mtime)
}
