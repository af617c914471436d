// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/maker"
	"scoutfs/format"
)

var errLoop = fmt.Errorf("the entries of its directories form a loop: %w", unix.ELOOP)

// occupant is the inode that has a name.
type occupant struct {
	maker.Access
	ino format.Ino // 0 if a dry run would make it
}

// look returns what has a name, or nil.
func (b *builder) look(at maker.Spot) (*occupant, error) {
	if o := b.planned[at.Key()]; o != nil || at.Dir.Ino == 0 {
		return o, nil
	}
	if err := b.user.mayUse(b.env.Volume, at.Dir.Ino, unix.X_OK); err != nil {
		return nil, err
	}
	st, err := b.env.Volume.Lookup(at.Dir.Ino, at.Name)
	if err != nil {
		return nil, env.Ignore(err, unix.ENOENT)
	}
	o := &occupant{maker.Access{Mode: st.Mode, UID: st.UID, GID: st.GID}, st.Ino}
	if st.Type() == unix.S_IFDIR {
		o.ACL, err = b.env.Volume.GetXattr(st.Ino, maker.AccessACL)
	}
	return o, env.Ignore(err, unix.ENODATA, unix.EOPNOTSUPP)
}

// put is [maker.Maker.Create], which a dry run only notes.
func (b *builder) put(e *container.Entry, at maker.Spot, mark func(format.Ino) error) (format.Ino, error) {
	e, err := b.admit(e, at)
	if err != nil {
		return 0, err
	}
	if b.planned != nil {
		b.planned[at.Key()] = &occupant{Access: maker.AccessOf(e)}
		return 0, nil
	}
	return b.Create(e, at, mark)
}

// makeDir makes the directory of an entry. If the name is taken it returns that directory instead,
// provided that accept allows it.
func (b *builder) makeDir(
	e *container.Entry, at maker.Spot, mark func(format.Ino) error, accept func(*occupant) error,
) (_ *maker.Dir, isNew bool, _ error) {
	o, err := b.look(at)
	if err == nil && o == nil {
		ino, err := b.put(e, at, mark)
		if err != nil {
			return nil, false, err
		}
		return at.Holding(ino), true, nil
	}
	if err == nil {
		err = accept(o)
	}
	if err != nil {
		return nil, false, err
	}
	return at.Holding(o.ino), false, nil
}

// rootDir makes or finds a directory of the caller's. accept judges one that is there.
func (b *builder) rootDir(parent *maker.Dir, name string, accept func(*occupant) error) (*maker.Dir, error) {
	at, err := maker.SpotIn(parent, name)
	if err != nil {
		return nil, err
	}
	d, _, err := b.makeDir(b.privateDir(), at, nil, accept)
	return d, err
}

// privateDir describes a new directory that only the caller can enter.
func (b *builder) privateDir() *container.Entry {
	e := b.PrivateDir()
	if b.user != nil {
		e.UID = b.user.UID
		e.GID = b.user.Groups[0]
	}
	return e
}

func isPrivate(o *occupant) error { return o.MayReplace(maker.Access{Mode: unix.S_IFDIR | 0o700}) }

func isAnyDir(o *occupant) error {
	if o.Mode&unix.S_IFMT != unix.S_IFDIR {
		return maker.ErrTaken
	}
	return nil
}

// dirNames returns the names of the directories in the path of a link.
func dirNames(l container.Link) []string {
	names := strings.Split(string(l.Path), "/")
	return names[:len(names)-1]
}

const unknownDir = "the archive does not know the owner and the mode of a directory: it belongs to root; change that"

// placeholder returns a directory for a link whose own directory has no entry, at the path that the
// link recalls. The old permissions are not known, so only root can use this one.
func (b *builder) placeholder(l container.Link) (d *maker.Dir, err error) {
	names := dirNames(l)
	if len(names) == 0 || len(l.Path) > 1<<20 {
		return nil, maker.ErrBadName
	}
	d = b.Root
	for _, name := range names[:len(names)-1] {
		if d, err = b.rootDir(d, name, isAnyDir); err != nil {
			return nil, err
		}
	}
	if d, err = b.rootDir(d, names[len(names)-1], isPrivate); err != nil {
		return nil, err
	}
	b.Warn(unknownDir, d.Path)
	return d, nil
}

// baseOf returns the last name of a link.
func baseOf(l container.Link) string { return catalog.NameOf(l).Base }
