// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"fmt"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/archive/source"
	"scoutfs/base/text"
	"scoutfs/format"
)

// foundDir is a directory of an import that this run has made or has looked up.
type foundDir struct {
	name  string
	dir   *maker.Dir
	isNew bool
}

var errNoDir = fmt.Errorf("it is a file or a symbolic link, and no directory: %w", text.Explained(unix.ENOTDIR))

// findTop finds the project, and opens the ledger if the top directory exists.
func (b *pass) findTop() error {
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
	return b.openTop(foundDir{name: ".", dir: &maker.Dir{Ino: st.Ino, Path: b.Dir}})
}

// openTop opens the ledger of the top directory, and completes it if it may lack names.
func (b *pass) openTop(f foundDir) (err error) {
	b.remember(f)
	var wasFinished bool
	if b.book, wasFinished, err = b.openLedger(f.dir.Ino, b.Form()); err != nil || f.isNew || b.from.IsNew {
		return err
	}
	for range b.book.Scan(ledger.Remarks) {
		b.HasOldRemarks = true
		break
	}
	if b.book.Began.IsZero() || b.List != nil { // otherwise a run has taken over all of its names
		b.oldPrints, err = ledger.ReadOld(b.Ctx, b.book)
	}
	if err != nil || wasFinished {
		return err
	}
	return b.recoverLedger()
}

// existingDir returns a directory of the import, or nil if the volume has none there.
func (b *pass) existingDir(name string) (*maker.Dir, error) {
	if b.lastSeen.name == name {
		return b.lastSeen.dir, nil
	}
	if value, ok := b.foundDirs.Get(name); ok {
		return decodeFound(name, value).dir, nil
	}
	if err := b.Stopped(); err != nil { // a failed map may lack the top, where this recursion stops
		return nil, err
	}
	parent, err := b.existingDir(path.Dir(name))
	if parent == nil || parent.Ino == 0 {
		return nil, err
	}
	at, err := maker.SpotIn(parent, path.Base(name))
	if err != nil {
		return nil, err
	}
	st, err := b.env.Volume.Lookup(parent.Ino, at.Name)
	if err != nil || st.Type() != unix.S_IFDIR {
		return nil, env.IgnoreGone(err)
	}
	b.lastSeen = foundDir{name: name, dir: at.Holding(st.Ino)}
	return b.lastSeen.dir, nil
}

// spotOf returns the place of a name. It goes down from the top by inodes, one name at a time.
func (b *pass) spotOf(name container.Name) (maker.Spot, error) {
	d, err := b.dirOf(path.Dir(string(name)))
	if err != nil {
		return maker.Spot{}, err
	}
	return maker.SpotIn(d, path.Base(string(name)))
}

func (b *pass) remember(f foundDir) {
	isNew := map[bool]string{false: "-", true: "+"}[f.isNew]
	b.foundDirs.Put(f.name, isNew+f.dir.Encode())
	b.lastDir = f
}

func decodeFound(name, value string) foundDir {
	return foundDir{name, maker.DecodeDir(value[1:]), value[0] == '+'}
}

// dirTask describes a directory, which may be implied.
func (b *pass) dirTask(name string) *task {
	t := &task{&listing.Item{Entry: *b.PrivateDir(), Name: container.Name(name)}, ledger.Record{Name: name}}
	t.Mode |= 0o755
	t.Class = b.class()
	if value, ok := b.listedDirs.Get(name); ok {
		t = decodeTask(value)
		t.Crtime = source.TimeOf(b.env.Now())
	} else if name != ".." {
		b.protect(t.Item)
	}
	t.Project = b.project
	return t
}

// dirOf returns a directory of the import, and makes it and those above it if they are missing.
func (b *pass) dirOf(name string) (*maker.Dir, error) {
	if b.lastDir.name == name {
		return b.lastDir.dir, nil
	}
	if value, ok := b.foundDirs.Get(name); ok {
		b.lastDir = decodeFound(name, value)
		return b.lastDir.dir, nil
	}
	if err := b.Stopped(); err != nil { // a failed map may lack the top, where this recursion stops
		return nil, err
	}
	at, err := b.spotOf(container.Name(name))
	if err != nil {
		return nil, err
	}
	f, err := b.enter(b.dirTask(name), at)
	if err != nil {
		return nil, env.Wrap(err, "%s", at.Path())
	}
	b.remember(f)
	return f.dir, nil
}

// makeTop decides what the run makes private, and makes the top unless findTop has found it.
func (b *pass) makeTop() (err error) {
	isDecided := b.book != nil && (b.book.Closes != ledger.Closes{} || !b.book.Began.IsZero())
	if isDecided {
		b.closes = b.book.Closes
		return nil
	}
	var top *listing.Item
	for _, first := range b.Items {
		if !first.IsImplied() {
			top = first
		}
		break
	}
	if b.closes, err = b.chooseCloses(top); err != nil {
		return err
	}
	if b.book == nil {
		if err := b.createTop(top); err != nil {
			return err
		}
	}
	b.book.Closes = b.closes
	return b.book.SaveSummary()
}

func (b *pass) createTop(top *listing.Item) error {
	if top != nil {
		b.protect(top)
		b.listedDirs.Put(".", (&task{top, ledger.Record{Name: "."}}).encode())
	}
	f, names := foundDir{dir: b.Root}, strings.Split(b.Dir, "/")
	for i, name := range names {
		t := b.dirTask("..") // no item has this name, so the directories above the top get the defaults
		if i == len(names)-1 {
			t = b.dirTask(".")
		}
		at, err := maker.SpotIn(f.dir, name)
		if err == nil {
			f, err = b.enter(t, at)
		}
		if err != nil {
			return env.Wrap(err, "make the directory %s", b.Dir)
		}
	}
	return b.openTop(f)
}

// enter makes a directory, or accepts the one that is there. It never accepts a symbolic link.
func (b *pass) enter(t *task, at maker.Spot) (f foundDir, err error) {
	if err := b.Stopped(); err != nil { // after the failure of a map, the task may have a default mode
		return f, err
	}
	f.name = string(t.Name)
	var ino format.Ino
	if q := b.itemShortcut(t.Item, &t.Entry, at); q != nil && t.known.Kind == "" {
		ino, _ = b.PutOne(q.Whole)
	}
	create := func(*holder) (err error) {
		ino, err = b.makeItem(t.Item, &t.Entry, at)
		return err
	}
	if ino == 0 {
		old, err := b.holderOf(t, at)
		switch {
		case err != nil:
		case old == nil, b.wouldRemove.Has(f.name):
			err = create(nil)
		case maker.IsDir(&old.Entry):
			f.dir = at.Holding(old.Ino)
			return f, b.mayEnter(t, old)
		case t.IsImplied() || !b.mayReplace(t, old):
			return f, errNoDir
		default:
			err = b.displace(t, at, b.mayReplace, create)
		}
		if err != nil {
			return f, err
		}
	}
	b.result.Directories++
	return foundDir{f.name, at.Holding(ino), true}, nil
}

// mayEnter keeps a user from getting the files of a closed directory by making it first.
func (b *pass) mayEnter(t *task, old *holder) error {
	if old.hasPlace(placeOf(b.SourceName, t.known.Name)) || maker.AccessOf(&t.Entry).IsPublic() {
		return nil
	}
	return maker.AccessOf(&old.Entry).MayReplace(maker.AccessOf(&t.Entry))
}

// finishDirs gives the directories their times, which their new entries have changed.
func (b *pass) finishDirs() {
	for name, value := range b.foundDirs.Scan("") {
		f, t := decodeFound(name, value), b.dirTask(name)
		switch {
		case b.DryRun || b.Stopped() != nil:
			return
		case t.IsImplied():
		case f.isNew:
			b.conclude(t, 0, env.IgnoreGone(b.env.Volume.SetTimes(f.dir.Ino, t.Atime, t.Mtime)))
		default:
			b.conclude(t, 0, env.IgnoreGone(b.updateDir(t, f.dir.Ino)))
		}
	}
}

// updateDir gives the attributes of the source to a directory of an earlier run.
func (b *pass) updateDir(t *task, ino format.Ino) error {
	old, err := b.examine(ino)
	if err != nil || !b.isOwn(t, old) || !old.hasOnlyNewAccess(t.Item) {
		return err
	}
	e := old.merged(t.Item)
	if !old.lacks(t, e) {
		return b.env.Volume.SetTimes(ino, t.Atime, t.Mtime)
	}
	return b.updateAttributes(t.Item, e, old)
}
