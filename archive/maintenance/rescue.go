// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"errors"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/format"
)

// maxWitnesses bounds the memory of a rescue. Beyond it all entries that fit stay, not only the
// newest.
const maxWitnesses = 1 << 18

// witness is an entry that a restore needs, and what must stay for it.
type witness struct {
	seq     uint64
	seen    int64
	dump    string   // the ID of the dump that has the entry, or empty
	objects []string // the IDs of the objects that have the entry or its data
}

// rescuer finds the old entries that stand in for live files.
type rescuer struct {
	*repacker
	doomed *doomed
	base   *catalog.Summary
	newest map[format.Ino]witness // keyed by the live inode
}

// rescue takes out of d what a restore needs although the dumps from base on do not refer to it:
//
//   - All that is known of the inodes that could not be read.
//   - The predecessor of a file that has taken its name, and has no copy in the destination yet.
//
// older are the dumps of this volume before base, the oldest first.
func (p *repacker) rescue(ctx context.Context, d *doomed, base *catalog.Summary, older []*catalog.Summary) error {
	hasUnreadable := base.Missing > 0 || p.now.Missing > 0
	if !hasUnreadable && len(p.now.uncopied[p.name]) == 0 || len(d.dumps) == 0 && d.objects.IsEmpty() {
		return nil
	}
	r := &rescuer{p, d, base, make(map[format.Ino]witness)}
	indexes := d.objects.Clone()
	if hasUnreadable { // the entry of an undeleted inode may be newer than base, and refer to a doomed object
		indexes = p.unused()
	}
	described := p.space.NewMap() // objects whose indexes add nothing about unreadable inodes
	for _, dump := range slices.Backward(older) {
		err := catalog.ReadDump(ctx, p.store, dump, func(e *container.Entry) error {
			r.see(e, dump.ID, "")
			return nil
		})
		if ctx.Err() != nil || errors.Is(err, destination.ErrStalled) {
			return err
		}
		if err != nil {
			p.env.Log.Warn("cannot read a dump that a restore may need, so its objects stay: check the destination",
				"destination", p.name, "dump", dump.ID, "err", err)
			r.keep(witness{dump: dump.ID})
			err = p.spare(ctx, d.objects, dump)
		} else if dump.Missing == 0 && hasUnreadable {
			err = dump.EachCovered(ctx, p.store, p.name, func(id string) {
				if indexes.Has(id) {
					described.Put(id, "")
				}
			})
		}
		if err != nil {
			return err
		}
	}
	for o := range indexes.All() {
		id := destination.ObjectID(o.Key)
		err := r.seeIndex(ctx, o)
		if err != nil && !env.Is(err, objects.ErrCold, container.ErrDamaged, unix.ENOENT) {
			return err
		}
		if err != nil && hasUnreadable && !described.Has(id) {
			d.objects.Remove(id)
		}
	}
	for _, w := range r.newest {
		r.keep(w)
	}
	return nil
}

func (r *rescuer) seeIndex(ctx context.Context, o objects.Info) error {
	if o.Cold { // to fetch it would cost time and money
		return objects.ErrCold
	}
	return r.store.ReadIndex(ctx, o, func(fsid uint64, e *container.Entry) error {
		if fsid == uint64(r.now.Generation) {
			r.see(e, "", destination.ObjectID(o.Key))
		}
		return nil
	})
}

func (r *rescuer) keep(w witness) {
	delete(r.doomed.dumps, w.dump)
	for _, id := range w.objects {
		r.doomed.objects.Remove(id)
	}
}

// see looks at an entry of a dump or of the index of an object.
func (r *rescuer) see(e *container.Entry, dump, object string) {
	w := witness{seq: e.Seq, seen: e.Seen, dump: dump}
	for _, c := range e.Copies {
		if c.Destination == r.name {
			w.objects = append(w.objects, c.Object)
		}
	}
	hasCopy := len(w.objects) > 0
	if object != "" {
		w.objects = append(w.objects, object)
	}
	if r.base.MayLack(e.Ino) || r.now.MayLack(e.Ino) {
		r.keep(witness{objects: w.objects}) // the inode may record any of these copies
		if dump != "" {
			r.offer(e.Ino, w)
		}
		return
	}
	for _, l := range e.Links {
		if !hasCopy || !r.now.mayBeUncopied(r.name, l) {
			continue
		}
		f, err := r.holder(l)
		if err != nil {
			r.keep(w)
		} else if f != nil && f.Ino != e.Ino && isUncopied(f, r.name) {
			r.offer(f.Ino, w)
		}
	}
}

// offer keeps the newest witness for an inode, so that a file which is replaced each hour does not
// keep all its predecessors.
func (r *rescuer) offer(ino format.Ino, w witness) {
	old, ok := r.newest[ino]
	switch {
	case !ok && len(r.newest) >= maxWitnesses:
		r.keep(w)
	case !ok || w.seq > old.seq || w.seq == old.seq && w.seen > old.seen:
		r.newest[ino] = w
	}
}

// holder returns the file that has a name now, or nil.
func (r *rescuer) holder(l container.Link) (*inode.File, error) {
	st, err := r.env.Volume.Lookup(l.Dir, path.Base(string(l.Path)))
	if env.IsGone(err) { // the directory may have been replaced too
		st, err = inode.Resolve(r.env.Volume, string(l.Path))
	}
	if err != nil {
		return nil, env.Ignore(env.IgnoreGone(err), unix.ENOTDIR, unix.EXDEV, unix.ELOOP)
	}
	return r.inodes.Examine(st.Ino, inode.Brief)
}
