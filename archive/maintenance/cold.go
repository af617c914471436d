// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
)

var errColdIsShort = fmt.Errorf("its cold object is too short, or lacks a segment: %w", unix.EIO)

// skipCold drops the checks of good copies in cold objects, if the destination trusts its uploads.
// It marks the copies that do not fit in their cold objects. A read finds an object that is gone.
func (v *verifier) skipCold(ctx context.Context) error {
	if len(v.checks) == 0 {
		return nil
	}
	s, err := v.destinations.Store(ctx, v.name)
	if env.Is(err, destination.ErrStalled) {
		return err
	}
	if err != nil || !s.Traits().TrustsUploads {
		return nil // the reads report the error
	}
	infos := make(map[string]objects.Info)
	for _, c := range v.checks {
		if _, ok := infos[c.Copy.Object]; ok {
			continue
		}
		infos[c.Copy.Object], err = s.StatData(ctx, c.Copy.Object)
		if env.Is(err, destination.ErrStalled) {
			return err
		}
		if err != nil { // a part of a listing must not pass for a lost segment
			infos[c.Copy.Object] = objects.Info{}
		}
	}
	isSameStore := sync.OnceValue(func() bool {
		_, err := v.destinations.Checked(ctx, v.name)
		return err == nil
	})
	v.checks = slices.DeleteFunc(v.checks, func(c inode.Check) bool {
		o := infos[c.Copy.Object]
		switch {
		case o.Cold && env.SumOf(c.Copy.Offset, destination.StoredBytes(c.Copy)) > o.Size:
			if !isSameStore() {
				return false
			}
			v.destinations.CountVerification(v.name, &destination.FetchError{Err: errColdIsShort, Lost: true})
			v.inodes.MarkDamaged(c.File, c.Copy, errColdIsShort)
			v.fail(c.File, errColdIsShort)
		case !o.Cold || c.Copy.Damaged || c.Copy.Verified == 0:
			return false
		default:
			v.unread++
			if err := v.inodes.ClearUnreadable(c.File, c.Copy); err != nil {
				v.fail(c.File, err)
			}
		}
		v.seen.Put(c.Copy.Object, "")
		return true
	})
	return nil
}

// deleteStrayIndexes deletes the warm indexes whose objects are gone. An index is stored before its
// object, so the intents are listed between the two.
func (p *repacker) deleteStrayIndexes(ctx context.Context) error {
	indexes := destination.NewObjectSet(p.space) // each index is entered under the key of its object
	err := p.store.Each(ctx, destination.IndexesPrefix, func(o objects.Info) {
		if id := strings.TrimPrefix(o.Key, destination.IndexesPrefix); !p.covered.Has(id) || p.deleted.Has(id) {
			indexes.Add(objects.Info{Key: destination.ObjectKey(id)})
		}
	})
	if err != nil || indexes.IsEmpty() {
		return err
	}
	intents, err := copier.Unrecorded(p.dir)
	if err != nil {
		return err
	}
	list, err := p.store.Objects(ctx, p.space)
	if err != nil {
		return err
	}
	stray := env.Filter(indexes.IDs(), func(id string) bool {
		return !list.Has(id) && !intents[destination.Place{Destination: p.name, Object: id}]
	})
	for batch := range env.Batches(stray, deleteBatch) {
		if err := p.mayDelete(ctx); err != nil {
			return err
		}
		for _, id := range batch {
			if err := p.store.Delete(ctx, destination.IndexesPrefix+id); env.Ignore(err, objects.ErrLocked) != nil {
				return err
			}
		}
	}
	return nil
}
