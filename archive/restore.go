// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

// Restore rebuilds the names and attributes of a lost volume in the empty one at path, from the destinations at the addresses. Files
// are released. With takeOver the new volume then owns these destinations, unless something failed. An interrupted restore can be repeated.
func Restore(ctx context.Context, path string, addresses []string, takeOver bool, o Options) (r Report, _ error) {
	a, err := newArchive(path, o)
	if err != nil {
		return r, err
	}
	defer a.Close()
	var restoring bool
	list, err := os.ReadDir(a.m.dir)
	if err = cmp.Or(err, ignore(readNote(a.path(), "restoring", &restoring), unix.ENOENT)); err != nil {
		return r, err
	}
	if !restoring && slices.ContainsFunc(list, func(e fs.DirEntry) bool { return e.Name() != container.Dir }) {
		return r, fmt.Errorf("%s has files: restore into a new volume, or use 'scoutfs archive undelete': %w", a.m.dir, unix.ENOTEMPTY)
	}
	stores, given, last, err := a.openSources(ctx, absolute(addresses))
	if err != nil {
		return r, err
	}
	c, err := a.loadCatalog(ctx, stores, uint64(last.Fsid), &r)
	if err != nil {
		return r, err
	}
	if c.dump != nil {
		last.Policy = c.dump.Policy
	}
	text, err := policy.WithAddresses(last.Policy, given)
	if err == nil {
		err = cmp.Or(a.setUp(text), writeNote(a.path(), "restoring", true))
	}
	if err != nil {
		return r, err
	}
	err = a.as(ctx, "restore", func() error {
		if err := a.rebuild(ctx, c, &r); err != nil || !takeOver {
			return err
		}
		if r.Failed > 0 { // a repack would delete what is missing here
			a.o.Log.Warn("this volume only recalls until it owns the destinations: repeat the restore, or accept it with 'scoutfs archive init --take-over'")
			return nil
		}
		return a.takeOver(ctx, stores)
	})
	r.Time, r.Objects = time.Now(), int64(len(c.objects))
	return r, err
}

// openSources returns the stores and their addresses by name, and the record of the last owner.
func (a *Archive) openSources(ctx context.Context, addresses []string) (stores map[string]store, given map[string]string, last owner, _ error) {
	stores, given = make(map[string]store), make(map[string]string)
	for _, address := range addresses {
		s, m, err := openStore(ctx, address)
		if err == nil && m.Archive == "" {
			err = fmt.Errorf("%v: %w", s, objects.ErrNoMarker)
		}
		if a.id = cmp.Or(a.id, m.Archive); err == nil {
			err = a.checkMarker(s, m, m.Destination)
		}
		var o owner
		if err == nil {
			o, _, err = s.owner(ctx)
		}
		if err != nil {
			return nil, nil, last, err
		}
		if stores[m.Destination], given[m.Destination] = s, address; !o.Since.Before(last.Since) {
			last = o
		}
	}
	if last.Fsid == 0 {
		return nil, nil, last, fmt.Errorf("no destination has a record in %s: name another one, or unpack the objects with tar: %w", ownersPrefix, unix.ENOENT)
	}
	return stores, given, last, nil
}

// takeOver makes this volume the owner of destinations. They get its dump first, so that a restore finds a whole volume at any time.
func (a *Archive) takeOver(ctx context.Context, stores map[string]store) error {
	var r Report
	_, err := a.dumpTo(ctx, stores, &r)
	if err == nil && r.Failed > 0 {
		err = fmt.Errorf("write a dump: %s: %w", r.Error, unix.EIO)
	}
	for name, s := range stores {
		if err == nil {
			err = a.claim(ctx, name, s, true)
		}
	}
	if err != nil {
		return err
	}
	return writeNote(a.path(), "restoring", false)
}

func (a *Archive) rebuild(ctx context.Context, c *catalog, r *Report) error {
	b := &builder{Archive: a}
	t := &tree{entries: c.entries, holders: make(map[container.Link]format.Ino), dirs: make(map[format.Ino]string)}
	for _, e := range slices.SortedFunc(maps.Values(c.entries), newestFirst) {
		for _, l := range e.Links {
			t.holders[nameOf(l)] = cmp.Or(t.holders[nameOf(l)], e.Ino)
		}
	}
	restore := func(e *container.Entry) error {
		paths := t.paths(e)
		err := b.restore(c, e, paths, r)
		if err == unix.EEXIST && b.isOther(paths[0], e) { // a dump takes time, so two of its files may have one name
			if paths = paths[1:]; len(paths) == 0 || b.isOther(paths[0], e) {
				paths = []string{lostPath(e)}
			}
			err = b.restore(c, e, paths, r)
		}
		if err == unix.EEXIST { // by an earlier attempt
			r.add(e.Size)
			err = b.finish(e, paths)
		}
		if err != nil {
			a.fail(r, "cannot restore a file", paths[0], err)
		}
		if ignore(err, unix.ENOSPC, unix.ENOTCONN) == nil { // all others would fail too
			return cmp.Or(err, ctx.Err())
		}
		return ctx.Err()
	}
	dirs := t.sorted(isDir)
	for _, e := range dirs {
		if err := restore(e); err != nil {
			return err
		}
	}
	err := c.each(ctx, func(e *container.Entry) error {
		if isDir(e) {
			return nil
		}
		return restore(e)
	})
	for _, e := range dirs {
		err = cmp.Or(err, ignore(b.setTimes(t.paths(e)[0], e), unix.ENOENT))
	}
	if root := c.entries[format.RootIno]; root != nil && err == nil {
		err = b.fill(a.m.fd, root)
	}
	return err
}

// restore makes an inode with the newest data that the catalog has.
func (b *builder) restore(c *catalog, e *container.Entry, paths []string, r *Report) error {
	older, err := c.chooseVersion(e)
	if err == nil {
		err = b.create(e, paths)
	}
	if err != nil {
		return err
	}
	if older {
		b.o.Log.Warn("a file has older contents: its last change was not copied; tell its owner", "path", paths[0])
	}
	r.add(e.Size)
	b.o.Progress(e.Size)
	return nil
}

// Undelete brings back what was deleted at and below a path, with released data, and tells found of each. It leaves
// out inodes whose name is taken. With dryRun it changes nothing.
func (a *Archive) Undelete(ctx context.Context, path string, dryRun bool, found func(path string)) (r Report, _ error) {
	top, err := a.m.relative(path)
	if err != nil {
		return r, err
	}
	err = a.as(ctx, "undelete", func() error {
		return a.exclusively(func() error {
			c, err := a.loadDeleted(ctx, top, &r)
			if err == nil {
				a.undelete(c, top, dryRun, &r, found)
			}
			return err
		})
	})
	if r.Time = time.Now(); err == nil && r.Files+r.Failed == 0 {
		err = fmt.Errorf("the archive knows nothing deleted at %s whose name is free: %w", path, unix.ENOENT)
	}
	return r, err
}

// loadDeleted reads all dumps and the objects since the oldest. It keeps directories, and the deleted inodes below top.
func (a *Archive) loadDeleted(ctx context.Context, top string, r *Report) (*catalog, error) {
	stores := make(map[string]store)
	for _, name := range a.policy.Load().Names() {
		if s, err := a.store(ctx, name); err != nil {
			a.fail(r, "cannot search a destination", name, err)
		} else {
			stores[name] = s
		}
	}
	c, dumps, err := newCatalog(ctx, stores)
	if err != nil {
		return nil, err
	}
	dumps = slices.CompactFunc(dumps, func(x, y storedDump) bool { return x.id == y.id })
	t := &tree{entries: c.entries, dirs: make(map[format.Ino]string)}
	// Directories first: they say where a file was last.
	for _, keep := range []func(*container.Entry) bool{isDir, func(e *container.Entry) bool {
		return !isDir(e) && slices.ContainsFunc(t.paths(e), func(path string) bool { return isBelow(path, top) }) && a.isDeleted(e.Ino)
	}} {
		add := func(fsid uint64, e *container.Entry) {
			if fsid == a.m.fsid && keep(e) {
				c.add(e)
			}
		}
		var since time.Time
		for _, d := range dumps {
			sum, err := d.from.summary(ctx, d.id)
			if err == nil {
				err = d.from.readDump(ctx, sum, func(e *container.Entry) error { add(uint64(sum.Fsid), e); return nil })
			}
			if err != nil {
				return nil, fmt.Errorf("%w: if the dump is damaged, remove it", err)
			}
			if time.Since(sum.Start) >= a.policy.Load().Maintenance.KeepDeleted.Duration {
				since = sum.Start.Add(-recordLag)
			}
		}
		a.readIndexes(ctx, c, since, r, add)
	}
	return c, ctx.Err()
}

func (a *Archive) isDeleted(ino format.Ino) bool {
	var st unix.Stat_t
	return ignore(a.m.with(ino, unix.O_PATH, func(fd int) error { return unix.Fstat(fd, &st) }), unix.ESTALE) == nil && st.Nlink == 0
}

func (a *Archive) undelete(c *catalog, top string, dryRun bool, r *Report, found func(string)) {
	b, t := &builder{Archive: a}, &tree{entries: c.entries, dirs: make(map[format.Ino]string)}
	inside := func(e *container.Entry) []string {
		return slices.DeleteFunc(t.paths(e), func(path string) bool { return !isBelow(path, top) })
	}
	list := t.sorted(func(e *container.Entry) bool { return len(inside(e)) > 0 && a.isDeleted(e.Ino) })
	if len(list) > 0 {
		above := t.sorted(func(e *container.Entry) bool { return isDir(e) && isBelow(filepath.Dir(top), t.paths(e)[0]) })
		list = append(above, list...)
	}
	made := make(map[string]*container.Entry)
	for _, e := range list {
		paths := t.paths(e)
		if !isDir(e) {
			paths = inside(e)
		}
		path := filepath.Join(a.m.dir, paths[0])
		if _, err := os.Lstat(path); err == nil || made[paths[0]] != nil {
			continue
		}
		if dryRun {
			r.add(e.Size)
		} else if err := b.restore(c, e, paths, r); err != nil {
			a.fail(r, "cannot undelete a file", path, err)
			continue
		}
		made[paths[0]] = e
		found(path)
	}
	for path, e := range made {
		if isDir(e) && !dryRun {
			_ = b.setTimes(path, e) // a user may have removed it already
		}
	}
}
