// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/listing"
	"scoutfs/archive/internal/source"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
	"scoutfs/internal/base/text"
)

// foundDir is a directory of an import that this run has made or has looked up.
type foundDir struct {
	name  string
	dir   *dir
	isNew bool
}

var errNoDir = fmt.Errorf("it is a file or a symbolic link, and no directory: %w", text.Explained(unix.ENOTDIR))

// findTop finds the project, and opens the ledger if the top directory exists.
func (b *importer) findTop() error {
	if inode.IsBelow(b.Dir, container.Dir) {
		return fmt.Errorf("%s belongs to the archiver: name another directory: %w", b.Dir, text.Explained(unix.EINVAL))
	}
	top := b.Dir
	st, err := inode.Resolve(b.env.Volume, top)
	for err == unix.ENOENT && top != "." {
		top = path.Dir(top)
		st, err = inode.Resolve(b.env.Volume, top)
	}
	if err == nil && st.Type() != unix.S_IFDIR || env.Is(err, unix.ENOTDIR, unix.ELOOP) {
		err = fmt.Errorf("name a directory, without symbolic links: %w", unix.ENOTDIR)
	}
	if err != nil {
		return env.Wrap(err, "%s", path.Join(b.env.Volume.Dir(), b.Dir))
	}
	attrs, err := b.env.Volume.Attrs(st.Ino)
	b.project = attrs.Project
	if err != nil || top != b.Dir {
		return err
	}
	b.remember(foundDir{name: ".", dir: &dir{ino: st.Ino, path: b.Dir}})
	return b.ledger.open(b.result.Source, st.Ino)
}

// takeDir leaves a directory that an earlier run has made until a file needs it, since a user may
// have removed it.
func (b *importer) takeDir(it *listing.Item, isDone bool) {
	b.listedDirs.Put(string(it.Name), it.Encode())
	if isDone {
		return
	}
	if _, err := b.dirOf(string(it.Name)); err != nil {
		b.refuse(it.Label(), err)
	}
}

// spotOf returns the place of a name. It goes down from the top by inodes, one name at a time.
func (b *importer) spotOf(name container.Name) (spot, error) {
	d, err := b.dirOf(path.Dir(string(name)))
	if err != nil {
		return spot{}, err
	}
	return spotIn(d, path.Base(string(name)))
}

func (b *importer) remember(f foundDir) {
	isNew := map[bool]string{false: "-", true: "+"}[f.isNew]
	b.foundDirs.Put(f.name, isNew+spill.Key(uint64(f.dir.ino), uint64(f.dir.depth))+f.dir.path)
	b.lastDir = f
}

func decodeFound(name, value string) foundDir {
	return foundDir{name, decodeDir(value[1:]), value[0] == '+'}
}

// dirItem describes a directory. One that the listing lacks has the print 0.
func (b *importer) dirItem(name string) *listing.Item {
	it := &listing.Item{Entry: *b.privateDir(), Name: container.Name(name)}
	it.Mode |= 0o755
	if value, ok := b.listedDirs.Get(name); ok {
		it = listing.Decode(value)
		it.Crtime = source.TimeOf(b.env.Now())
	}
	it.Project = b.project
	return it
}

// dirOf returns a directory of the import, and makes it and those above it if they are missing.
func (b *importer) dirOf(name string) (*dir, error) {
	if b.lastDir.name == name {
		return b.lastDir.dir, nil
	}
	if value, ok := b.foundDirs.Get(name); ok {
		b.lastDir = decodeFound(name, value)
		return b.lastDir.dir, nil
	}
	if name == "." {
		return b.makeTop()
	}
	at, err := b.spotOf(container.Name(name))
	if err != nil {
		return nil, err
	}
	f, err := b.enter(b.dirItem(name), at)
	if err != nil {
		return nil, env.Wrap(err, "%s", at.path())
	}
	b.remember(f)
	return f.dir, nil
}

func (b *importer) makeTop() (*dir, error) {
	f, names := foundDir{dir: b.root}, strings.Split(b.Dir, "/")
	for i, name := range names {
		it := b.dirItem("..")
		if i == len(names)-1 {
			it = b.dirItem(".")
		}
		at, err := spotIn(f.dir, name)
		if err == nil {
			f, err = b.enter(it, at)
		}
		if err != nil {
			b.fatal = env.Wrap(err, "make the directory %s", b.Dir)
			return nil, b.fatal
		}
	}
	b.remember(f)
	b.fatal = env.First(b.fatal, b.ledger.open(b.result.Source, f.dir.ino))
	return f.dir, b.fatal
}

// enter makes a directory, or accepts the one that is there. It never accepts a symbolic link.
func (b *importer) enter(it *listing.Item, at spot) (f foundDir, err error) {
	if err := b.stopped(); err != nil { // the item may lack its mode
		return f, err
	}
	f.name = string(it.Name)
	var ino format.Ino
	if q := b.itemShortcut(it, at); q != nil && b.ledger.get(it.Name) == 0 {
		ino, _ = b.env.Volume.Recreate(&q.whole)
	}
	if ino == 0 {
		old, err := b.holderOf(it, at)
		switch {
		case old == nil:
		case isDir(&old.Entry):
			f.dir = at.holding(old.Ino)
			return f, b.mayEnter(it, old)
		case it.Print == 0 || !b.isReplaceable(it, old):
			return f, errNoDir
		default:
			err = b.removeOld(it, at, old)
		}
		if err == nil {
			ino, err = b.makeItem(it, at)
		}
		if err != nil {
			return f, err
		}
	}
	b.result.Directories++
	return foundDir{f.name, at.holding(ino), true}, nil
}

// mayEnter keeps a user from getting the files of a closed directory by making it first.
func (b *importer) mayEnter(it *listing.Item, old *holder) error {
	isPublic := it.Mode&0o55 == 0o55 && xattrOf(&it.Entry, accessACL) == nil
	if b.isOwn(it, old) || isPublic {
		return nil
	}
	return accessOf(&old.Entry).mayStandIn(accessOf(&it.Entry))
}

// finishDirs gives the directories their times, which their new entries have changed.
func (b *importer) finishDirs() {
	for name, value := range b.foundDirs.Scan("") {
		f, it := decodeFound(name, value), b.dirItem(name)
		switch {
		case b.DryRun || b.stopped() != nil:
			return
		case it.Print == 0:
		case f.isNew:
			b.conclude(it, env.IgnoreGone(b.env.Volume.SetTimes(f.dir.ino, it.Atime, it.Mtime)))
		default:
			b.conclude(it, env.IgnoreGone(b.updateDir(it, f.dir.ino)))
		}
	}
}

// updateDir gives the attributes of the source to a directory of an earlier run.
func (b *importer) updateDir(it *listing.Item, ino format.Ino) error {
	v := b.env.Volume
	old, err := b.examine(ino)
	if err != nil || !b.isOwn(it, old) || !old.isUntouched() && old.state != 0 {
		return err
	}
	if old.state != 0 && (old.print == it.Print || old.state == stateOf(it.Entry)) {
		return v.SetTimes(ino, it.Atime, it.Mtime)
	}
	// Without a state, the next run does not take a half of these changes for those of a user.
	if err := v.SetHidden(ino, inode.ImportXattr, b.receiptOf(it, 0).String(), 0); err != nil {
		return err
	}
	for _, x := range old.Xattrs {
		if listing.IsPortable(x.Name) && xattrOf(&it.Entry, x.Name) == nil {
			err = env.First(err, v.RemoveXattr(ino, string(x.Name)))
		}
	}
	it.Crtime = old.Crtime
	it.Project = old.Project
	lost, fillErr := b.fill(ino, &it.Entry)
	if err := env.First(fillErr, err, lost); err != nil {
		return err
	}
	return b.sign(it, ino)
}
