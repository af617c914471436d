// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maker

import (
	"bytes"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// Dir is a directory of this volume. It is used by its inode, so no rename and no symbolic link can
// lead elsewhere.
type Dir struct {
	Ino   format.Ino // 0 if a dry run would make it
	Path  string     // the path from the root, only for messages
	Depth int
}

// Spot is a name in a directory.
type Spot struct {
	Dir  *Dir
	Name string
}

// MaxPath keeps the messages about a chain of directories from growing with the square of its
// length.
const MaxPath = unix.PathMax

// Join returns the path of a name, with dots in place of the middle of a very long one.
func Join(parent, name string) string {
	if parent == "." {
		return name
	}
	if len(parent) > MaxPath {
		parent = parent[:MaxPath/16] + "..." + parent[len(parent)-MaxPath/16:]
	}
	return parent + "/" + name
}

// Path is only for messages.
func (s Spot) Path() string { return Join(s.Dir.Path, s.Name) }

// SpotKey is the same for a spot and for one in a directory that stands in for its own.
type SpotKey struct {
	path  string
	depth int // tells long paths apart
}

// Key names a spot whose directory need not exist.
func (s Spot) Key() SpotKey { return SpotKey{s.Path(), s.Dir.Depth} }

// Holding returns the directory that has the name.
func (s Spot) Holding(ino format.Ino) *Dir { return &Dir{ino, s.Path(), s.Dir.Depth + 1} }

// IsDir reports whether an entry is that of a directory.
func IsDir(e *container.Entry) bool { return e.Type() == unix.S_IFDIR }

// The errors for names.
var (
	ErrBadName = fmt.Errorf("no file can have this name: %w", unix.EINVAL)
	ErrTaken   = fmt.Errorf("another file has its name: %w", unix.EEXIST)
)

// IsValidName reports whether any directory can have a name.
func IsValidName(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= unix.NAME_MAX &&
		!strings.ContainsAny(name, "/\x00")
}

// CanBeMade reports whether a file of a volume can have a name.
func CanBeMade(dir format.Ino, name string) bool {
	return IsValidName(name) && (dir != format.RootIno || name != container.Dir)
}

// SpotIn fails with [ErrBadName] unless [CanBeMade] holds.
func SpotIn(d *Dir, name string) (Spot, error) {
	if !CanBeMade(d.Ino, name) {
		return Spot{}, ErrBadName
	}
	return Spot{d, name}, nil
}

// Access says which users may use an inode.
type Access struct {
	Mode, UID, GID uint32
	ACL            []byte
}

// AccessOf returns the owners, the mode and the ACL of an entry.
func AccessOf(e *container.Entry) Access { return Access{e.Mode, e.UID, e.GID, XattrOf(e, AccessACL)} }

// IsPublic reports whether a directory lets all users in, and shows them its names.
func (a Access) IsPublic() bool { return a.Mode&0o55 == 0o55 && len(a.ACL) == 0 }

// MayReplace fails unless a directory has the owner of an earlier one, and admits no other user
// that the earlier one kept out.
func (now Access) MayReplace(old Access) error {
	const others = 0o77
	isLessSticky := old.Mode&^now.Mode&unix.S_ISVTX != 0 && now.Mode&0o22 != 0
	switch {
	case now.Mode&unix.S_IFMT != unix.S_IFDIR:
		return ErrTaken
	case now.UID != old.UID:
		return fmt.Errorf("user %d has made a directory in the place of that of user %d: %w",
			now.UID, old.UID, unix.EEXIST)
	case now.Mode&others == 0:
		return nil
	case now.Mode&^old.Mode&others != 0, now.GID != old.GID, !bytes.Equal(now.ACL, old.ACL), isLessSticky:
		return fmt.Errorf("the directory in its place may be more open than the old one, of mode %o and group %d: %w",
			old.Mode&0o7777, old.GID, unix.EEXIST)
	}
	return nil
}

// Encode returns a directory, which may be nil, as the value of a map.
func (d *Dir) Encode() string {
	if d == nil {
		return ""
	}
	return spill.Key(uint64(d.Ino), uint64(d.Depth)) + d.Path
}

// DecodeDir undoes [Dir.Encode].
func DecodeDir(text string) *Dir {
	if text == "" {
		return nil
	}
	return &Dir{format.Ino(spill.Number(text, 0)), text[2*8:], int(spill.Number(text, 1))}
}

// PrivateDir describes a new directory that only root can enter.
func (m *Maker) PrivateDir() *container.Entry {
	now := container.Time{m.env.Now().Unix(), 0}
	return &container.Entry{Mode: unix.S_IFDIR | 0o700, Atime: now, Mtime: now, Crtime: now}
}
