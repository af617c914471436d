// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"bytes"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/env"
	"scoutfs/format"
)

// dir is a directory of this volume. It is used by its inode, so no rename and no symbolic link can
// lead elsewhere.
type dir struct {
	ino   format.Ino // 0 if a dry run would make it
	path  string     // the path from the root, only for messages
	depth int
}

// spot is a name in a directory.
type spot struct {
	dir  *dir
	name string
}

// maxPath keeps the messages about a chain of directories from growing with the square of its
// length.
const maxPath = unix.PathMax

// join returns the path of a name, with dots in place of the middle of a very long one.
func join(parent, name string) string {
	if parent == "." {
		return name
	}
	if len(parent) > maxPath {
		parent = parent[:maxPath/16] + "..." + parent[len(parent)-maxPath/16:]
	}
	return parent + "/" + name
}

func (s spot) path() string { return join(s.dir.path, s.name) }

// spotKey is the same for a spot and for one in a directory that stands in for its own.
type spotKey struct {
	path  string
	depth int // tells long paths apart
}

func (s spot) key() spotKey { return spotKey{s.path(), s.dir.depth} }

// holding returns the directory that has the name.
func (s spot) holding(ino format.Ino) *dir { return &dir{ino, s.path(), s.dir.depth + 1} }

func isDir(e *container.Entry) bool { return e.Type() == unix.S_IFDIR }

var (
	errBadName = fmt.Errorf("no file can have this name: %w", unix.EINVAL)
	errTaken   = fmt.Errorf("another file has its name: %w", unix.EEXIST)
	errLoop    = fmt.Errorf("the entries of its directories form a loop: %w", unix.ELOOP)
)

func isValidName(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= unix.NAME_MAX &&
		!strings.ContainsAny(name, "/\x00")
}

// CanBeMade reports whether a file of a volume can have a name.
func CanBeMade(n catalog.Name) bool {
	return isValidName(n.Base) && (n.Dir != format.RootIno || n.Base != container.Dir)
}

func spotIn(d *dir, name string) (spot, error) {
	if !CanBeMade(catalog.Name{Dir: d.ino, Base: name}) {
		return spot{}, errBadName
	}
	return spot{d, name}, nil
}

// access says which users may use an inode.
type access struct {
	mode, uid, gid uint32
	acl            []byte
}

func accessOf(e *container.Entry) access { return access{e.Mode, e.UID, e.GID, xattrOf(e, accessACL)} }

// mayStandIn fails unless a directory has the owner of an earlier one, and admits no other user
// that the earlier one kept out.
func (now access) mayStandIn(old access) error {
	const others = 0o77
	isLessSticky := old.mode&^now.mode&unix.S_ISVTX != 0 && now.mode&0o22 != 0
	switch {
	case now.mode&unix.S_IFMT != unix.S_IFDIR:
		return errTaken
	case now.uid != old.uid:
		return fmt.Errorf("user %d has made a directory in the place of that of user %d: %w",
			now.uid, old.uid, unix.EEXIST)
	case now.mode&others == 0:
		return nil
	case now.mode&^old.mode&others != 0, now.gid != old.gid, !bytes.Equal(now.acl, old.acl), isLessSticky:
		return fmt.Errorf("the directory in its place may be more open than the old one, of mode %o and group %d: %w",
			old.mode&0o7777, old.gid, unix.EEXIST)
	}
	return nil
}

// occupant is the inode that has a name.
type occupant struct {
	access
	ino format.Ino // 0 if a dry run would make it
}

// look returns what has a name, or nil.
func (b *builder) look(at spot) (*occupant, error) {
	if o := b.planned[at.key()]; o != nil || at.dir.ino == 0 {
		return o, nil
	}
	if err := b.user.mayUse(b.env.Volume, at.dir.ino, unix.X_OK); err != nil {
		return nil, err
	}
	st, err := b.env.Volume.Lookup(at.dir.ino, at.name)
	if err != nil {
		return nil, env.Ignore(err, unix.ENOENT)
	}
	o := &occupant{access{mode: st.Mode, uid: st.UID, gid: st.GID}, st.Ino}
	if st.Type() == unix.S_IFDIR {
		o.acl, err = b.env.Volume.GetXattr(st.Ino, accessACL)
	}
	return o, env.Ignore(err, unix.ENODATA, unix.EOPNOTSUPP)
}

// put is [builder.create], which a dry run only notes.
func (b *builder) put(e *container.Entry, at spot, mark func(format.Ino) error) (format.Ino, error) {
	e, err := b.admit(e, at)
	if err != nil {
		return 0, err
	}
	if b.planned != nil {
		b.planned[at.key()] = &occupant{access: accessOf(e)}
		return 0, nil
	}
	return b.create(e, at, mark)
}

// makeDir makes the directory of an entry. If the name is taken it returns that directory instead,
// provided that accept allows it.
func (b *builder) makeDir(
	e *container.Entry, at spot, mark func(format.Ino) error, accept func(*occupant) error,
) (_ *dir, isNew bool, _ error) {
	o, err := b.look(at)
	if err == nil && o == nil {
		ino, err := b.put(e, at, mark)
		if err != nil {
			return nil, false, err
		}
		return at.holding(ino), true, nil
	}
	if err == nil {
		err = accept(o)
	}
	if err != nil {
		return nil, false, err
	}
	return at.holding(o.ino), false, nil
}

// rootDir makes or finds a directory of the caller's. accept judges one that is there.
func (b *builder) rootDir(parent *dir, name string, accept func(*occupant) error) (*dir, error) {
	at, err := spotIn(parent, name)
	if err != nil {
		return nil, err
	}
	d, _, err := b.makeDir(b.privateDir(), at, nil, accept)
	return d, err
}

// privateDir describes a new directory that only the caller can enter.
func (b *builder) privateDir() *container.Entry {
	now := container.Time{b.env.Now().Unix(), 0}
	e := &container.Entry{Mode: unix.S_IFDIR | 0o700, Atime: now, Mtime: now, Crtime: now}
	if b.user != nil {
		e.UID = b.user.UID
		e.GID = b.user.Groups[0]
	}
	return e
}

func isPrivate(o *occupant) error { return o.mayStandIn(access{mode: unix.S_IFDIR | 0o700}) }

func isAnyDir(o *occupant) error {
	if o.mode&unix.S_IFMT != unix.S_IFDIR {
		return errTaken
	}
	return nil
}

// dirNames returns the names of the directories in the path of a link.
func dirNames(l container.Link) []string {
	names := strings.Split(string(l.Path), "/")
	return names[:len(names)-1]
}

const unknownDir = "the archive does not know the owner and the mode of a directory: it belongs to root; change that"

// standIn returns a directory for a link whose own directory has no entry, at the path that the
// link recalls. The old permissions are not known, so only root can use this one.
func (b *builder) standIn(l container.Link) (d *dir, err error) {
	names := dirNames(l)
	if len(names) == 0 || len(l.Path) > 1<<20 {
		return nil, errBadName
	}
	d = b.root
	for _, name := range names[:len(names)-1] {
		if d, err = b.rootDir(d, name, isAnyDir); err != nil {
			return nil, err
		}
	}
	if d, err = b.rootDir(d, names[len(names)-1], isPrivate); err != nil {
		return nil, err
	}
	b.warn(unknownDir, d.path)
	return d, nil
}

// baseOf returns the last name of a link.
func baseOf(l container.Link) string { return catalog.NameOf(l).Base }
