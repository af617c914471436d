// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// deleteBatch is how many objects share a commit of their tombstones.
const deleteBatch = 256

// delete deletes the dumps first, so that none is left that refers to a deleted object.
func (p *repacker) delete(ctx context.Context, d *doomed) error {
	for _, id := range slices.Sorted(maps.Keys(d.dumps)) {
		if err := p.mayDelete(ctx); err != nil {
			return err
		}
		err := deleteDump(ctx, p.store, id)
		if env.Is(err, objects.ErrLocked) {
			p.env.Log.Warn("an old dump is still locked, so its objects stay until a later repack",
				"destination", p.name, "err", err)
			return nil
		}
		if err != nil {
			return err
		}
	}
	if err := p.prepareTree(ctx, d); err != nil {
		return err
	}
	for batch := range env.Batches(d.objects.All(), deleteBatch) {
		if err := p.deleteObjects(ctx, batch); err != nil {
			return err
		}
	}
	return p.listsErr()
}

// listsErr fails after a failure of a temporary file, which makes all objects look unused.
func (p *repacker) listsErr() error { return cmp.Or(p.shared.Err(), p.space.Err()) }

// mayDelete fails if another volume has taken the destination, or another process the repack, or
// if a list may be incomplete.
func (p *repacker) mayDelete(ctx context.Context) error {
	if _, err := p.destinations.Own(ctx, p.name); err != nil {
		return err
	}
	return env.First(p.listsErr(), p.isStill())
}

func (p *repacker) deleteObjects(ctx context.Context, list []objects.Info) error {
	v := p.env.Volume
	dir, err := p.dir.Sub(destination.TombstonesDir)
	if err != nil {
		return err
	}
	isOwn := make(map[string]bool) // the other tombstones are from a repack that may still delete
	defer func() {
		for id := range isOwn {
			_ = v.Remove(dir, p.name+"."+id) // otherwise when the object is gone
		}
	}()
	for _, o := range list {
		id := destination.ObjectID(o.Key)
		if _, err := v.Mknod(dir, p.name+"."+id, unix.S_IFREG|0o600, 0); err == nil {
			isOwn[id] = true
		} else if err != unix.EEXIST {
			return env.Wrap(err, "write to %s", p.dir.Path(destination.TombstonesDir))
		}
	}
	if err := v.Commit(); err != nil {
		return err
	}
	if err := p.mayDelete(ctx); err != nil {
		return err
	}
	for _, o := range list {
		id := destination.ObjectID(o.Key)
		if err := p.isStill(); err != nil {
			return err
		}
		err := p.store.Delete(ctx, o.Key)
		if env.Is(err, objects.ErrLocked) { // a later repack deletes it
			continue
		}
		if err != nil {
			delete(isOwn, id) // the request may still arrive
			return err
		}
		isOwn[id] = true
		p.noteDeleted(o)
		p.env.Record(ctx, activity.Event{Kind: activity.Delete, Destination: p.name, Object: id, Bytes: leastSize(o)})
		p.env.Add(p.report, env.Report{Objects: 1, Bytes: o.Size})
	}
	return nil
}

// forgetTombstones removes those that an interrupted repack has left for objects which are gone.
func (p *repacker) forgetTombstones(ctx context.Context) error {
	dir, list, err := p.dir.List(destination.TombstonesDir)
	for _, e := range list {
		if id, ok := strings.CutPrefix(e.Name, p.name+"."); ok {
			if _, err := p.store.Stat(ctx, destination.ObjectKey(id)); env.Is(err, unix.ENOENT) {
				_ = p.env.Volume.Remove(dir, e.Name) // otherwise the next time
			}
		}
	}
	return err
}
