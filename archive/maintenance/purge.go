// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
)

// Old data is that of deleted files and of earlier versions. A purge is two repacks. The first one
// moves the files of each object that also has old data. The second one deletes these objects, and
// names those that stay. Both delete by the rules of any repack, so a kill loses nothing.

// finishPurge is the second repack. The purge has begun at the time of the ID began.
func (p *repacker) finishPurge(ctx context.Context, dumpErr error, began string) error {
	if dumpErr != nil {
		return dumpErr
	}
	if !p.store.Traits().VerifiesLater { // otherwise the new copies are not proven yet
		if err := p.deleteUnneeded(ctx, nil); err != nil {
			return err
		}
		if err := p.catchUpTree(ctx); err != nil {
			return err
		}
	}
	if p.store.Traits().HasDrives() {
		p.env.Log.Warn("deleted objects may stay on the media of a destination: erase these too", "destination", p.name)
	}
	return p.nameRemains(ctx, began)
}

func copyKey(c *container.Copy) string { return c.Object + "\x00" + spill.Key(uint64(c.Offset)) }

// findCurrent notes where the present contents of all files are. Several files can share a copy, so
// a count for each object would not do.
func (p *repacker) findCurrent(ctx context.Context) error {
	p.current = p.shared.NewMap()
	return EachInode(ctx, p.env, p.dir, p.inodes, func(f *inode.File) error {
		if p.isDry {
			forgetExpired(f)
		}
		for _, c := range f.Copies {
			if c.Destination == p.name && c.Version == f.Version {
				p.current.Put(copyKey(&c), "")
			}
		}
		return p.listsErr()
	})
}

// hasOldData reads the index of an object, and also returns for how long its paths keep that data.
// If the index is damaged, the object may have any data.
func (p *repacker) hasOldData(ctx context.Context, o objects.Info) (has bool, keep time.Duration, _ error) {
	id := destination.ObjectID(o.Key)
	if copier.HasEmptyIndex(id) {
		return false, 0, nil
	}
	isOld := func(c container.Copy) bool { return c.Object == id && !p.current.Has(copyKey(&c)) }
	err := p.store.ReadIndex(ctx, o, func(_ uint64, e *container.Entry) error {
		if !slices.ContainsFunc(e.Copies, isOld) {
			return nil
		}
		has = true
		for _, l := range e.Links {
			keep = max(keep, p.claims.timeOf(claimOf(e, l)))
		}
		if p.claims.areAlike() {
			return fs.SkipAll
		}
		return nil
	})
	if env.Is(err, fs.SkipAll, container.ErrDamaged) || err == nil && has {
		return true, keep, p.listsErr()
	}
	return false, 0, err
}

// nameRemains counts a failure for each object that has old data, or may have some.
func (p *repacker) nameRemains(ctx context.Context, began string) error {
	if err := p.findCurrent(ctx); err != nil {
		return err
	}
	isLeft := func(o objects.Info) bool { return !p.deleted.Has(destination.ObjectID(o.Key)) }
	for batch := range env.Batches(env.Filter(p.covered.All(), isLeft), askBatch) {
		if err := p.nameRemainsOf(ctx, batch); err != nil {
			return err
		}
	}
	intents, err := copier.Unrecorded(p.dir)
	for at := range intents {
		if at.Destination == p.name && at.Object < began {
			p.nameRemain(destination.ObjectKey(at.Object), errUnfinished)
		}
	}
	return err
}

func (p *repacker) nameRemainsOf(ctx context.Context, batch []objects.Info) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	env.Parallel(batch, func(_ int, o objects.Info) {
		switch has, keep, err := p.hasOldData(ctx, o); {
		case env.Is(err, objects.ErrCold):
			p.nameRemain(o.Key, errCold)
		case env.Is(err, unix.EIO):
			p.nameRemain(o.Key, fmt.Errorf("its index cannot be read: check the destination: %w", err))
		case env.Ignore(err, unix.ENOENT) != nil:
			cancel(err)
		case has:
			p.nameRemain(o.Key, p.whyKept(o, keep))
		}
	})
	return context.Cause(ctx)
}

// nameRemain leaves health alone, since old data is no fault of the archive.
func (p *repacker) nameRemain(key string, why error) {
	p.env.Log.Warn("old data may stay in an object", "destination", p.name, "object", key, "why", why)
	p.env.Add(p.report, env.Report{Failed: 1, Error: fmt.Sprintf("old data may stay in %s: %s: %v", p.name, key, why)})
	p.settleFailure(p.report)
}

// The reasons for which a purge leaves an object.
var (
	errUnfinished = errors.New("its writer has not finished: run 'scoutfs archive run --now', and repeat the purge")
	errCold       = errors.New("it is cold: repeat the purge with --fetch until the store has fetched it")
	errInUse      = errors.New("a file has no newer copy that is exact: run 'scoutfs archive run --now' while " +
		"the file rests, and repeat the purge")
	errLocked   = errors.New("the destination has a lock: repeat the purge after that time and keep_deleted")
	errHeld     = errors.New("a hold keeps it: see 'scoutfs archive hold --list'")
	errKept     = errors.New("keep_deleted keeps it: repeat the purge after that time, or lower it")
	errUnproven = errors.New("new copies may await their read-back: repeat the purge after that")
	errRescued  = errors.New("it is locked, or a restore needs it for a file that is unreadable or has no copy: " +
		"run 'scoutfs archive run --now', and repeat the purge")
)

func (p *repacker) whyKept(o objects.Info, keep time.Duration) error {
	_, isUsed := p.now.live.bytesIn(p.name, destination.ObjectID(o.Key))
	switch t := p.store.Traits(); {
	case keep == heldTime, p.held.Has(destination.ObjectID(o.Key)):
		return errHeld
	case keep > p.claims.policy.KeepDeleted(nil):
		return errKept
	case isUsed && p.costsToMove(o):
		return errCold
	case isUsed:
		return errInUse
	case t.Lock > 0:
		return errLocked
	case p.keepDeleted() > 0:
		return errKept
	case t.VerifiesLater:
		return errUnproven
	}
	return errRescued
}
