// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
)

// maxIdle is how many objects fit in a note.
const maxIdle = 500

// idleNote stands in for the dumps that a full destination could not take. It says for how long
// surveys have found no use for its largest objects.
type idleNote struct {
	At      moment
	Seq     uint64
	Objects map[string]time.Duration
}

// loss is what a restore lacks between the deletion of an unused object and the next dump.
type loss int

const (
	losesNothing     loss = iota // only deleted files are lost
	losesDirectories             // the owners, modes and new names of directories are lost
	losesFiles                   // links, empty files, or new names and attributes
)

// makeRoom deletes objects from a destination that is too full for a dump, until it takes one. The
// dumps that it has may refer to these objects, but only for files that were deleted or have newer
// copies. The object with the only entry of a live file stays. full is returned if nothing helps.
func (p *repacker) makeRoom(ctx context.Context, full error) error {
	h, err := p.readHistory(ctx)
	if err != nil {
		return err
	}
	d := &doomed{}
	if d.objects, err = p.idleObjects(ctx, h); err != nil {
		return err
	}
	if err := p.rescue(ctx, d, p.now.Summary, h.own); err != nil {
		return err
	}
	d.objects, err = p.notKept(ctx, h, d.objects, p.keepDeleted())
	if err != nil {
		return err
	}
	covered := destination.NewObjectSet(p.space)
	for _, dump := range slices.Backward(h.own) {
		if dump.Missing == 0 && checkDump(ctx, p.store, dump) == nil {
			if covered, err = p.olderThan(ctx, h, dump, d.objects); err != nil {
				return err
			}
			break
		}
	}
	var byLoss [losesFiles + 1]destination.ObjectSet
	for l := range byLoss {
		byLoss[l] = destination.NewObjectSet(p.space)
	}
	for o := range d.objects.All() {
		l := losesNothing
		if !covered.Has(destination.ObjectID(o.Key)) {
			l = p.lossOf(ctx, o)
		}
		byLoss[l].Add(o)
	}
	for _, l := range []loss{losesNothing, losesDirectories} {
		if byLoss[l].IsEmpty() {
			continue
		}
		if err := p.delete(ctx, &doomed{objects: byLoss[l]}); err != nil {
			return err
		}
		if err := p.sweepSegments(ctx); err != nil {
			return err
		}
		if err := p.list(ctx, p.target); err != nil {
			return err
		}
		again := p.dumpAlone(ctx, p.target)
		if again.err == nil {
			again.err = p.writeReceipt(ctx, p.target, again.survey)
		}
		if again.survey == nil {
			return again.err
		}
		if p.now, p.isStored, full = again.survey, again.err == nil, again.err; !isFull(full) {
			break
		}
	}
	return full
}

// idleObjects returns the objects that no file has used for keep_deleted, and notes the others.
func (p *repacker) idleObjects(ctx context.Context, h *history) (destination.ObjectSet, error) {
	unused := p.unused()
	if p.keepDeleted() == 0 {
		return unused, nil
	}
	idle := destination.NewObjectSet(p.space)
	var old idleNote
	name := "idle." + p.name
	if err := p.dir.Note(name, &old); err != nil {
		return idle, err
	}
	for _, d := range h.own {
		if d.Seq > old.Seq { // an undelete may have used an object meanwhile
			if err := d.EachLive(ctx, p.store, p.name, func(id string) { delete(old.Objects, id) }); err != nil {
				return idle, err
			}
		}
	}
	note := idleNote{At: p.present(h), Seq: p.now.Seq, Objects: make(map[string]time.Duration)}
	usual := max(p.usualGap(), 2*min(p.dir.Policy().Maintenance.RepackEvery.Duration, 30*24*time.Hour))
	passed := max(ages([]moment{old.At, note.At}, usual)[0], 0)
	for _, o := range largest(unused, maxIdle) {
		id := destination.ObjectID(o.Key)
		age, ok := old.Objects[id]
		if ok {
			age += passed
		}
		if note.Objects[id] = age; age >= p.keepDeleted() {
			idle.Add(o)
		}
	}
	return idle, p.dir.SetNote(name, &note)
}

// largest returns the n objects whose deletion frees the most.
func largest(all destination.ObjectSet, n int) (list []objects.Info) {
	for batch := range env.Batches(all.All(), n) {
		list = append(list, batch...)
		slices.SortFunc(list, func(x, y objects.Info) int {
			return cmp.Or(cmp.Compare(leastSize(y), leastSize(x)), cmp.Compare(x.Key, y.Key))
		})
		list = list[:min(len(list), n)]
	}
	return list
}

// lossOf looks at the entries of an unused object that no dump covers.
func (p *repacker) lossOf(ctx context.Context, o objects.Info) (l loss) {
	if o.Cold {
		return losesFiles
	}
	err := p.store.ReadIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
		if fsid == uint64(p.now.Generation) {
			l = max(l, p.lossOfEntry(e))
		}
		return nil
	})
	if env.Ignore(err, container.ErrDamaged) != nil {
		return losesFiles
	}
	return l
}

func (p *repacker) lossOfEntry(e *container.Entry) loss {
	f, err := p.inodes.Examine(e.Ino, inode.Brief)
	switch {
	case err != nil:
		return losesFiles
	case f == nil:
		return losesNothing
	case f.Type() == unix.S_IFDIR:
		return losesDirectories
	}
	// The object with a newer copy has a newer entry.
	c := f.CopyAt(p.name)
	if c != nil && !slices.ContainsFunc(e.Copies, func(o container.Copy) bool { return o.Object == c.Object }) {
		return losesNothing
	}
	return losesFiles
}
