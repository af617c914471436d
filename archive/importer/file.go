// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/listing"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// This file does the tasks of the items that are no directories.

var (
	errUsers       = errors.New("the volume has another file there, or one that a user has changed or is writing")
	errOlderMember = errors.New("an earlier import has found a newer member of this name")
	errOtherTar    = errors.New("the volume has the member of a tar file that the source no longer has")
)

func (b *pass) countFile(it *listing.Item) {
	b.result.Files++
	b.result.Bytes = env.SumOf(b.result.Bytes, it.Size)
}

// itemShortcut returns nil for an item that cannot be made with a single call of the volume.
func (b *pass) itemShortcut(it *listing.Item, e *container.Entry, at maker.Spot) *maker.Queued {
	if b.DryRun || !maker.IsPlain(e) || b.IsFirstWithData(e) {
		return nil
	}
	q, r := maker.NewQueued(e, at), b.receiptOf(it, &it.Entry)
	if q == nil || !q.Whole.Xattrs.Add(inode.ImportXattr, r.encode()) {
		return nil
	}
	return q
}

// importSoon queues a new item for a batch, which makes many inodes with one request. It returns
// false if the item needs [pass.importAlone].
func (b *pass) importSoon(t *task) bool {
	at, err := b.spotOf(t.Name)
	if err != nil || t.Group != "" && b.inodeOf.Has(t.group()) {
		return false
	}
	q := b.itemShortcut(t.Item, &t.Entry, at)
	if q == nil {
		return false
	}
	claim := func() {
		if t.Group != "" {
			b.inodeOf.Put(t.group(), catalog.InoKey(q.Ino))
		}
	}
	claim()
	b.Enqueue(q, func(*maker.Queued) {
		claim()
		b.countFile(t.Item)
		b.conclude(t, q.Ino, nil)
	}, func() { b.importAlone(t) })
	return true
}

// importAlone does a task outside of a batch.
func (b *pass) importAlone(t *task) {
	ino, err := b.settleFile(t)
	b.conclude(t, ino, err)
}

// settleFile returns the inode that stands for an item from now on.
func (b *pass) settleFile(t *task) (format.Ino, error) {
	_, old, err := b.find(t)
	if err != nil {
		return 0, err
	}
	isOwn := old != nil && b.isOwn(t, old)
	if !isOwn {
		mayAdopt := old != nil && b.List != nil && old.place == 0 && t.HasData() && !b.takes(t.known.Name)
		if mayAdopt && t.known.Ino == 0 && t.known.Print == t.Print { // release 0.4 has adopted it
			t.known.Ino = old.Ino
		}
		if isAway, err := b.staysAway(t); isAway || err != nil {
			return t.known.Ino, err
		}
		if mayAdopt && old.Offline > 0 {
			return old.Ino, b.adopt(t.Item, old.File)
		}
	}
	first, err := b.firstOf(t)
	if err != nil {
		return 0, err
	}
	mustJoin := isOwn && first != nil && first.Ino != old.Ino && old.hasOnlyNewAccess(t.Item)
	mustReset := isOwn && b.takes(t.known.Name) && (!old.isUntouched() || old.isLost())
	if isOwn && !mustJoin && !mustReset {
		if isKept, err := b.keep(t, old); isKept || err != nil {
			return old.Ino, err
		}
	}
	if first != nil && old != nil && first.Ino == old.Ino {
		first = nil
	}
	return b.bring(t, old, first)
}

// staysAway reports whether a user has renamed or removed a file that has no new data at the
// source.
func (b *pass) staysAway(t *task) (bool, error) {
	mayStay := t.known.HasArrived() && !b.Again && !b.takes(t.known.Name)
	h, err := b.living(t.known.Ino)
	switch {
	case err != nil:
		return false, err
	case h != nil && mayStay:
		return b.keep(t, h)
	case h != nil && !b.isClaimed(t, h.Ino) && h.awaitsFirstRead() && hasSameObject(t, h.Origin()):
		return false, b.renewOrigin(t, h)
	case h == nil && mayStay && (t.known.Data == t.Data || t.known.Print == t.Print):
		b.result.Unchanged++
		return true, nil
	}
	return false, nil
}

// bring gives the name of an item to first, or to a new inode if that is nil. old has the name now,
// and may be nil.
func (b *pass) bring(t *task, old, first *holder) (ino format.Ino, _ error) {
	at, err := b.spotOf(t.Name)
	if err != nil {
		return 0, err
	}
	isForced := b.takes(t.known.Name)
	create := func(old *holder) (err error) {
		if first != nil {
			ino = first.Ino
			return b.link(t, first, at)
		}
		e := &t.Entry
		if old != nil && !isForced {
			e = old.merged(t.Item)
		}
		if aspectsOf(e) != aspectsOf(&t.Entry) { // the source's data must not get the privileges of another owner
			e.Xattrs = slices.Clone(e.Xattrs)
			maker.DropPrivileges(e)
		}
		ino, err = b.makeItem(t.Item, e, at)
		return err
	}
	switch {
	case old == nil:
		err = create(nil)
	case maker.IsDir(&old.Entry) && old.place != 0 && !b.Delete && !isForced:
		return 0, errors.New("an imported directory has its name: --delete removes that")
	case b.Tar && !isForced && b.mayReplace(t, old) && t.Mtime[0] < old.Mtime[0]: // a later tar file is missing or cold
		return 0, errOlderMember
	case b.Tar && !isForced && !b.Delete && t.known.Print != 0 && t.known.Object != "" && !b.HasObject(&t.known) &&
		old.HasData() && old.Origin() == nil:
		return 0, errOtherTar
	default:
		if err = b.displace(t, at, b.mayReplace, create); err == nil {
			b.result.Replaced++
		}
	}
	if err == nil {
		b.claim(t, ino)
		b.countFile(t.Item)
	}
	return ino, err
}

// makeItem makes an inode with the attributes of e, and the receipt of an item. It never replaces
// another.
func (b *pass) makeItem(it *listing.Item, e *container.Entry, at maker.Spot) (format.Ino, error) {
	if b.DryRun {
		return 0, nil
	}
	if q := b.itemShortcut(it, e, at); q != nil {
		b.Recreate([]*maker.Queued{q})
		if q.Ino != 0 {
			return q.Ino, nil
		}
	}
	failures := b.Report.Failed
	ino, err := b.Create(e, at, func(ino format.Ino) error {
		r, err := b.storedReceipt(it, e, ino)
		if err != nil {
			return err
		}
		return b.setReceipt(ino, r)
	})
	if err == nil && b.Report.Failed > failures { // create has reported it
		b.partial.Put(string(it.Name), "")
	}
	return ino, err
}

// adopt gives an origin to an offline file of another archive manager, and changes nothing else.
func (b *pass) adopt(it *listing.Item, f *inode.File) error {
	c := it.Copies[0]
	c.Version = f.DataVersion
	c.DataSeq = f.DataSeq
	c.Mtime = f.Mtime
	isKnown := func(old container.Copy) bool { return !source.LacksSum(&old) }
	old := f.CopyAt(c.Destination)
	isSameOrigin := old != nil && old.Offset == c.Offset && old.SHA256 == c.SHA256 &&
		source.Locate(old.Object).Key == source.Locate(c.Object).Key
	switch {
	case old != nil && isKnown(*old), isSameOrigin && !b.Again: // a new stamp would admit other bytes
		b.result.Unchanged++
		return nil
	case slices.ContainsFunc(f.Copies, isKnown):
		return errUsers
	case f.Size != it.Size, it.HasMtime && f.Mtime[0] != it.Mtime[0],
		cmp.Or(it.DataVersion, f.DataVersion) != f.DataVersion:
		return fmt.Errorf("the offline file there may have other contents: it has size %d, mtime @%d and "+
			"data_version %d", f.Size, f.Mtime[0], f.DataVersion)
	}
	if err := b.matchOnlinePart(f, c); err != nil {
		return err
	}
	if !b.DryRun {
		if err := b.NoteRestored(f.Ino); err != nil {
			return err
		}
		if err := b.inodes.ReplaceOrigin(f.Ino, &c); err != nil {
			return err
		}
	}
	b.result.Marked++
	b.countFile(it)
	return nil
}

// matchOnlinePart compares an origin with its file, and reads no further than the online data
// reaches. The first full read compares again, so a cold object need not be fetched now.
func (b *pass) matchOnlinePart(f *inode.File, c container.Copy) error {
	m, err := b.inodes.NewOnlineMatcher(f, &c)
	if err != nil || m.IsDone() {
		return err
	}
	r := source.Reader{Source: b.Source}
	defer r.Close()
	stopWhenDone := container.WriterFunc(func([]byte, int64) error {
		if m.IsDone() {
			return fs.SkipAll
		}
		return nil
	})
	if _, err := r.Read(b.Ctx, container.Tee(m, stopWhenDone), &c, destination.NewSum(&c)); err != nil {
		return env.Ignore(err, fs.SkipAll, objects.ErrCold)
	}
	return m.Finish()
}
