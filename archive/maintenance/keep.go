// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
)

// This file decides which unused objects stay for a hold, or for a rule whose keep_deleted is not
// the shortest. An object stays for the longest time that any entry asks for which is in its index
// or refers to it. Nothing of this is stored, so a new hold or policy covers all that is still
// there. See doc/design/archive.md#what-a-repack-keeps.

// heldTime is how long a hold keeps an entry.
const heldTime = time.Duration(math.MaxInt64)

// idleSet has unused objects, each with a keep_deleted that has passed since its last use.
type idleSet struct {
	objects destination.ObjectSet
	times   *spill.Map // keyed by ID
}

func newIdleSet(space *spill.Space) idleSet {
	return idleSet{destination.NewObjectSet(space), space.NewMap()}
}

func (s idleSet) add(list destination.ObjectSet, passed time.Duration) {
	for o := range list.All() {
		s.objects.Add(o)
		s.times.Put(destination.ObjectID(o.Key), spill.Key(uint64(passed)))
	}
}

// keeper takes what must stay out of an idle set.
type keeper struct {
	*repacker
	idle    idleSet
	pending *spill.Map // by object and claim: those that a rename above them may still make valid
	wasRead *spill.Map // the objects whose indexes it has seen
}

// notKept returns those of some objects that can go if they have been unused for a time.
func (p *repacker) notKept(
	ctx context.Context, h *history, list destination.ObjectSet, passed time.Duration,
) (destination.ObjectSet, error) {
	idle := newIdleSet(p.space)
	idle.add(list, passed)
	return idle.objects, p.spareKept(ctx, h, idle)
}

// spareKept takes out of idle the objects that a rule or a hold keeps.
func (p *repacker) spareKept(ctx context.Context, h *history, idle idleSet) error {
	c := p.claims
	if c.areAlike() || idle.objects.IsEmpty() {
		return nil
	}
	k := &keeper{p, idle, p.space.NewMap(), p.space.NewMap()}
	if err := c.load(p); err != nil {
		return err
	}
	for o := range idle.objects.Clone().All() {
		if err := k.readIndex(ctx, o); err != nil {
			return err
		}
	}
	if err := k.readLastDumps(ctx, h); err != nil {
		return err
	}
	for key := range k.pending.Scan("") {
		id, rest, _ := strings.Cut(key, "\x00")
		k.keep(id, c.afterRenames(decodeClaim(rest)))
	}
	return p.listsErr()
}

// keep takes an object out of the set, unless a time has passed for it. It reports whether the
// object is still in the set.
func (k *keeper) keep(id string, d time.Duration) bool {
	if !k.idle.objects.Has(id) {
		return false
	}
	passed, _ := k.idle.times.Get(id)
	if d <= time.Duration(spill.Number(passed, 0)) {
		return true
	}
	k.idle.objects.Remove(id)
	if d == heldTime {
		k.held.Put(id, "")
	}
	return false
}

// see looks at an entry of a dump, or of the index of the object with the ID home.
func (k *keeper) see(e *container.Entry, fsid uint64, home string) {
	isOwn := fsid == uint64(k.now.Generation)
	if isOwn {
		k.claims.noteRename(e)
	}
	ids := []string{home}
	for _, c := range e.Copies {
		if c.Destination == k.name && c.Object != home {
			ids = append(ids, c.Object)
		}
	}
	for _, id := range ids {
		if id == "" || !k.idle.objects.Has(id) {
			continue
		}
		longest := heldTime
		if isOwn && k.isStillThere(e, id) {
			longest = k.claims.policy.KeepDeleted(nil)
		}
		for _, l := range e.Links {
			c := claimOf(e, l)
			keep := k.claims.timeOf(c)
			if isOwn && k.claims.isHeld(e, l) {
				keep = heldTime
			}
			if !k.keep(id, min(keep, longest)) {
				break
			}
			if longest == heldTime {
				k.pending.Put(id+"\x00"+c.encode(), "")
			}
		}
	}
}

// isStillThere reports whether an entry is no old version: its inode has the same names and
// contents, and a good copy in this destination for each that the object has. So the present files
// of a held tree do not keep a purge from erasing their neighbours.
func (k *keeper) isStillThere(e *container.Entry, id string) bool {
	f, err := k.inodes.Examine(e.Ino, inode.Brief)
	if err != nil || f == nil || f.Version != e.Version || !slices.Equal(f.Links, e.Links) {
		return false
	}
	return !slices.ContainsFunc(e.Copies, func(old container.Copy) bool {
		replaces := func(c container.Copy) bool {
			return c.Destination == k.name && c.Version == old.Version && f.Trust(&c) == inode.Verified
		}
		return old.Destination == k.name && old.Object == id && !slices.ContainsFunc(f.Copies, replaces)
	})
}

// readIndex keeps an object whose index cannot be read for the longest time.
func (k *keeper) readIndex(ctx context.Context, o objects.Info) error {
	id := destination.ObjectID(o.Key)
	if k.wasRead.Has(id) || isTree(o) {
		return nil
	}
	k.wasRead.Put(id, "")
	err := k.store.ReadIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
		k.see(e, fsid, id)
		return nil
	})
	if env.Is(err, objects.ErrCold, container.ErrDamaged, unix.EIO) {
		k.keep(id, k.claims.longest())
		return nil
	}
	return env.Ignore(err, unix.ENOENT)
}

// readLastDumps finds the last names of the files in the objects that are left. These are in the
// last dump that knew an object in use, or in the objects between that dump and the next one.
func (k *keeper) readLastDumps(ctx context.Context, h *history) error {
	open := k.idle.objects.Clone()
	next := k.now.ID
	for _, d := range slices.Backward(slices.Concat(h.foreign, h.own)) {
		if open.IsEmpty() {
			return nil
		}
		var last []string
		err := d.EachLive(ctx, k.store, k.name, func(id string) {
			if open.Has(id) {
				last = append(last, id)
			}
		})
		if err != nil {
			return err
		}
		last = slices.AppendSeq(last, env.Filter(open.IDs(), func(id string) bool { return id > d.ID }))
		if len(last) > 0 {
			if err := k.readPeriod(ctx, d, next, last); err != nil {
				return err
			}
		}
		for _, id := range last {
			open.Remove(id)
		}
		next = d.ID
	}
	if open.IsEmpty() {
		return nil
	}
	return k.readIndexes(ctx, "", next)
}

// readPeriod reads a dump, and the objects up to the ID of the next one. If the dump is damaged,
// the objects whose last dump it is stay for the longest time.
func (k *keeper) readPeriod(ctx context.Context, d *catalog.Summary, next string, ids []string) error {
	err := catalog.ReadDump(ctx, k.store, d, func(e *container.Entry) error {
		k.see(e, uint64(d.Generation), "")
		return nil
	})
	if ctx.Err() != nil || errors.Is(err, destination.ErrStalled) {
		return env.First(err, ctx.Err())
	}
	if err != nil {
		k.env.Log.Warn("cannot read a dump, so its objects stay for the longest keep_deleted: check the destination",
			"destination", k.name, "dump", d.ID, "err", err)
		for _, id := range ids {
			k.keep(id, k.claims.longest())
		}
	}
	return k.readIndexes(ctx, d.ID, next)
}

func (k *keeper) readIndexes(ctx context.Context, after, before string) error {
	for o := range k.covered.All() {
		id := destination.ObjectID(o.Key)
		if id <= after || id > before {
			continue
		}
		if err := k.readIndex(ctx, o); err != nil {
			return err
		}
	}
	return nil
}
