// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/format"
)

// builder makes inodes from entries. It prepares each in the member's directory and then renames it, so that an inode appears whole
// or not at all, and never replaces another.
type builder struct {
	*Archive
	last format.Ino // the greatest that it has made
}

// create makes an inode with the given paths; its data is released. The error is EEXIST if the first path is taken.
func (b *builder) create(e *container.Entry, paths []string) error {
	tmp := b.home("new")
	var err error
	switch e.Type() {
	case unix.S_IFDIR:
		err = unix.Mkdir(tmp, 0o700)
	case unix.S_IFLNK:
		err = unix.Symlink(string(e.Target), tmp)
	default:
		err = unix.Mknod(tmp, e.Type()|0o600, int(e.Rdev))
	}
	if err != nil {
		return err
	}
	flags := unix.O_PATH
	if e.Type() == unix.S_IFREG || e.Type() == unix.S_IFDIR {
		flags = readFlags
	}
	fd, err := unix.Open(tmp, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(fd)
		err = b.fill(fd, e)
	}
	if err == nil {
		err = b.inParent(paths[0], func(dir int, name string) error {
			return unix.Renameat2(unix.AT_FDCWD, tmp, dir, name, unix.RENAME_NOREPLACE)
		})
	}
	if err != nil {
		_ = os.Remove(tmp)
		return err
	}
	return b.finish(e, paths)
}

// isOther reports whether e has data, and a path has an inode that was not made from e.
func (b *builder) isOther(path string, e *container.Entry) bool {
	var st unix.Stat_t
	if !e.HasData() || b.inParent(path, func(dir int, name string) error { return unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW) }) != nil {
		return false
	}
	f, _ := b.examine(format.Ino(st.Ino), 0)
	return f == nil || f.Crtime != e.Crtime
}

// finish does what must follow the rename. It can be repeated.
func (b *builder) finish(e *container.Entry, paths []string) error {
	if len(paths) == 1 && !e.Retention {
		return nil
	}
	return b.inParent(paths[0], func(from int, first string) error {
		for _, path := range paths[1:] {
			if err := b.inParent(path, func(dir int, name string) error { return ignore(unix.Linkat(from, first, dir, name, 0), unix.EEXIST) }); err != nil {
				return err
			}
		}
		if !e.Retention {
			return nil
		}
		fd, err := unix.Openat(from, first, readFlags|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if x, err := b.m.attrs(fd); err != nil || x.Bits&format.IocAttrRetention != 0 {
			return err
		}
		return wrap(call(fd, format.IocSetAttrX, &format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention}), "set retention")
	})
}

// fill gives an open inode the attributes and copies of e.
func (b *builder) fill(fd int, e *container.Entry) error {
	path := pathOf(fd)
	if e.Type() == unix.S_IFREG || e.Type() == unix.S_IFDIR {
		if err := b.setData(fd, e); err != nil {
			return err
		}
	}
	err := unix.Chown(path, int(e.UID), int(e.GID)) // first: it clears set-user-id and capabilities
	if e.Type() != unix.S_IFLNK {
		err = cmp.Or(err, unix.Chmod(path, e.Mode&0o7777))
	}
	for _, x := range e.Xattrs {
		err = cmp.Or(err, wrap(unix.Setxattr(path, string(x.Name), x.Value, 0), "set xattr %s", x.Name))
	}
	return cmp.Or(err, unix.UtimesNano(path, timesOf(e)))
}

func timesOf(e *container.Entry) []unix.Timespec {
	return []unix.Timespec{{Sec: e.Atime[0], Nsec: e.Atime[1]}, {Sec: e.Mtime[0], Nsec: e.Mtime[1]}}
}

func (b *builder) setData(fd int, e *container.Entry) error {
	x := format.IocAttrX{
		Mask: (format.IocAttrCrtime | format.IocAttrProjectID) & b.m.attrMask, CrtimeSec: uint64(e.Crtime[0]), CrtimeNsec: uint32(e.Crtime[1]),
		ProjectID: e.Project, DataVersion: max(e.Version, 1), Size: uint64(e.Size),
	}
	if e.Size > 0 {
		x.Mask |= format.IocAttrDataVersion | format.IocAttrSize
	}
	if e.HasData() {
		x.Flags = format.IocAttrSizeOffline
	}
	if err := call(fd, format.IocSetAttrX, &x); err != nil || !e.HasData() {
		return err
	}
	var st unix.Stat_t
	x, err := b.m.attrs(fd)
	if err = cmp.Or(err, unix.Fstat(fd, &st)); err == nil && format.Ino(st.Ino) > b.last {
		if err = readNote(b.path(), "restored", &b.last); err == nil { // see lastInode
			b.last = max(b.last, format.Ino(st.Ino)|(format.LockGroup-1))
			err = writeNote(b.path(), "restored", b.last)
		}
	}
	for _, c := range e.Copies {
		c.DataSeq = x.DataSeq
		if err = cmp.Or(err, setCopy(pathOf(fd), &c, 0)); err == nil && c.Damaged {
			err = unix.Fsetxattr(fd, damagedMark+copyName(&c), nil, 0)
		}
	}
	return err
}

// inParent calls fn with the directory and the last name of a path, and makes directories that are missing. It follows no
// symbolic links: users own these directories, and must not lead root elsewhere.
func (b *builder) inParent(path string, fn func(dir int, name string) error) error {
	if path = filepath.Clean(path); !filepath.IsLocal(path) || isBelow(path, container.Dir) {
		return fmt.Errorf("the path leaves the volume's files: %w", unix.EINVAL)
	}
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_CLOEXEC
	names := strings.Split(path, "/")
	dir, err := unix.Openat(b.m.fd, ".", flags, 0)
	for _, name := range names[:len(names)-1] {
		if err != nil {
			break
		}
		parent := dir
		if dir, err = unix.Openat(parent, name, flags, 0); err == unix.ENOENT {
			if err = unix.Mkdirat(parent, name, 0o700); err == nil {
				dir, err = unix.Openat(parent, name, flags, 0)
			}
		}
		unix.Close(parent)
	}
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return fn(dir, names[len(names)-1])
}

// setTimes sets the times of a directory again, after its entries were made.
func (b *builder) setTimes(path string, e *container.Entry) error {
	return b.inParent(path, func(dir int, name string) error {
		return unix.UtimesNanoAt(dir, name, timesOf(e), unix.AT_SYMLINK_NOFOLLOW)
	})
}

// tree finds the paths of entries through the entries of their directories.
type tree struct {
	entries map[format.Ino]*container.Entry
	holders map[container.Link]format.Ino // by directory and name; nil: no inode loses its name
	dirs    map[format.Ino]string
}

// lostDir takes inodes whose name a newer one has. They were deleted, or renamed after their last entry.
const lostDir = "lost+found"

func nameOf(l container.Link) container.Link {
	return container.Link{Dir: l.Dir, Path: container.Name(filepath.Base(string(l.Path)))}
}

func lostPath(e *container.Entry) string {
	return fmt.Sprintf("%s/%d/%s", lostDir, e.Ino, filepath.Base(e.Path()))
}

// paths returns at least one path.
func (t *tree) paths(e *container.Entry) (list []string) {
	if e.Ino == format.RootIno {
		return []string{"."}
	}
	if path, ok := t.dirs[e.Ino]; ok {
		return []string{path}
	}
	if e.Type() == unix.S_IFDIR {
		t.dirs[e.Ino] = lostPath(e) // entries of different times may form a loop
		defer func() { t.dirs[e.Ino] = list[0] }()
	}
	for _, l := range e.Links {
		name := nameOf(l)
		switch parent := t.entries[l.Dir]; {
		case cmp.Or(t.holders[name], e.Ino) != e.Ino:
		case parent == nil || parent.Type() != unix.S_IFDIR:
			list = append(list, string(l.Path))
		default:
			list = append(list, filepath.Join(t.paths(parent)[0], string(name.Path)))
		}
	}
	if list == nil {
		list = []string{lostPath(e)}
	}
	return list
}

// sorted returns the entries that keep accepts by path, so directories before their contents, and the newest of a path first.
func (t *tree) sorted(keep func(*container.Entry) bool) (list []*container.Entry) {
	paths := make(map[format.Ino]string)
	for _, ino := range slices.Sorted(maps.Keys(t.entries)) { // a loop is cut at the same place each time
		if e := t.entries[ino]; ino != format.RootIno && keep(e) {
			list, paths[ino] = append(list, e), t.paths(e)[0]
		}
	}
	slices.SortFunc(list, func(x, y *container.Entry) int {
		return cmp.Or(cmp.Compare(paths[x.Ino], paths[y.Ino]), newestFirst(x, y))
	})
	return list
}

func isDir(e *container.Entry) bool { return e.Type() == unix.S_IFDIR }
