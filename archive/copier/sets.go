// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// Three things keep a set of segments, one after the other and with overlaps: its draft, the intent
// of a head, and that head. A sweep looks for them in the same order, after it has listed the
// segments. A writer confirms its draft after it has committed its intent, and a draft that was
// removed never comes back. So no sweep deletes a segment of a head that gets recorded.

// draftsDir in the state directory has the drafts.
const draftsDir = "segments"

// draft is a file DESTINATION.INODE.VERSION.SET. It lets any worker continue a segmented
// copy, and has an xattr for each segment that was begun.
type draft struct {
	to      string
	file    format.Ino
	version uint64
	set     container.SegmentSet

	dir, ino format.Ino
}

func (d *draft) name() string { return fmt.Sprintf("%s.%d.%d.%s", d.to, d.file, d.version, d.set) }

func (c *Copier) listDrafts(to string) (drafts []*draft, _ error) {
	dir, list, err := c.dir.List(draftsDir)
	for _, e := range list {
		parts := strings.Split(e.Name, ".")
		if len(parts) != 4 || parts[0] != to {
			continue
		}
		file, _ := strconv.ParseUint(parts[1], 10, 64)
		version, _ := strconv.ParseUint(parts[2], 10, 64)
		d := &draft{to, format.Ino(file), version, container.SegmentSet(parts[3]), dir, e.Ino}
		if d.name() == e.Name && d.set.Size() > 0 {
			drafts = append(drafts, d)
		}
	}
	return drafts, err
}

func (c *Copier) removeDraft(d *draft) error {
	return env.Wrap(env.IgnoreGone(c.env.Volume.Remove(d.dir, d.name())), "remove %s", c.dir.Path(draftsDir, d.name()))
}

// isRecorded reports whether a file has a copy with the set of d. If the file needs another copy,
// the segments must not be used again: they may be the damaged ones.
func (d *draft) isRecorded(f *inode.File) bool {
	return slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return container.SetOf(c.Object) == d.set })
}

// draftFor returns the draft that an earlier attempt has left for an item, or a new one.
func (r *round) draftFor(ctx context.Context, s destination.Store, it *item) (*draft, error) {
	drafts, err := r.listDrafts(r.to)
	if err != nil {
		return nil, err
	}
	suffix := ""
	if it.isSparse {
		suffix = container.SparseSuffix
	}
	for _, d := range drafts {
		switch {
		case d.file != it.Ino:
		case d.version < it.Version: // a file that is written again and again must not fill the destination
			r.abandon(ctx, s, d, "")
		case d.version == it.Version && !d.isRecorded(it.File) &&
			strings.HasSuffix(string(d.set), container.SparseSuffix) == it.isSparse:
			return d, nil
		}
	}
	key, err := s.KeyID() // a repack must see an old key without reading each segment
	if err != nil {
		return nil, err
	}
	d := &draft{
		to: r.to, file: it.Ino, version: it.Version,
		set: container.NewSegmentSet(env.RandomName()+key, it.segmentSize, suffix),
	}
	if d.dir, err = r.dir.Sub(draftsDir); err != nil {
		return nil, err
	}
	d.ino, err = state.MakeFile(r.env.Volume, d.dir, d.name())
	return d, env.Wrap(err, "create %s", r.dir.Path(draftsDir, d.name()))
}

// dropDrafts removes the draft of a head whose copy is recorded. Otherwise a repack does.
func (c *Copier) dropDrafts(head destination.Place) {
	set := container.SetOf(head.Object)
	if set == "" {
		return
	}
	drafts, _ := c.listDrafts(head.Destination)
	for _, d := range drafts {
		if d.set == set {
			_ = c.removeDraft(d)
		}
	}
}

// abandon gives a draft up and deletes its segments, unless another process writes them too. own is
// the head that the caller has an intent for, and will not record. A repack makes up for a failure.
func (c *Copier) abandon(ctx context.Context, s destination.Store, d *draft, own string) {
	isWritten, err := c.writtenSets(d.to, own)
	if err == nil && own == "" && isWritten[d.set] {
		return
	}
	if err == nil {
		err = c.removeDraft(d)
	}
	if err == nil {
		w := sweep{Copier: c, store: s, to: d.to, prefix: d.set.Prefix(), own: own, report: new(env.Report),
			mayDelete: func(ctx context.Context) error { _, err := c.destinations.Own(ctx, d.to); return err }}
		err = w.run(ctx)
	}
	if err != nil && ctx.Err() == nil {
		c.env.Rare.Warn("abandon", "cannot delete the segments of an unfinished copy: the next repack tries again",
			"destination", d.to, "segments", d.set, "err", err)
	}
}

// writtenSets returns the sets whose heads have intents, apart from the head own.
func (c *Copier) writtenSets(to, own string) (map[container.SegmentSet]bool, error) {
	intents, err := Unrecorded(c.dir)
	sets := make(map[container.SegmentSet]bool)
	for at := range intents {
		if at.Destination == to && at.Object != own {
			sets[container.SetOf(at.Object)] = true
		}
	}
	return sets, err
}

// SweepSegments deletes the segments of a destination that belong neither to a head nor to a copy
// that will be continued. heads are objects that the caller knows to exist. needed names those that
// files and dumps refer to: a recall can do without a head that was lost. mayDelete precedes the
// deletion of each set.
func (c *Copier) SweepSegments(ctx context.Context, s destination.Store, to string, heads iter.Seq[string],
	needed func(keep func(id string)) error, mayDelete func(context.Context) error, r *env.Report) error {
	drafts, err := c.listDrafts(to)
	if err != nil {
		return err
	}
	for _, d := range drafts {
		if c.isWanted(d) {
			continue
		}
		isWritten, err := c.writtenSets(to, "")
		if err == nil && !isWritten[d.set] {
			err = c.removeDraft(d)
		}
		if err != nil {
			return err
		}
	}
	w := sweep{Copier: c, store: s, to: to, prefix: container.SegmentPrefix, needed: needed, mayDelete: mayDelete,
		heads: heads, report: r}
	return w.run(ctx)
}

// isWanted reports whether an agent may still continue a draft.
func (c *Copier) isWanted(d *draft) bool {
	f, err := c.inodes.Examine(d.file, inode.Whole)
	if f == nil {
		return err != nil
	}
	action, _ := actionFor(c.env, f, policy.Copy{To: d.to}, true)
	return f.Version == d.version && f.Rule.Rank(d.to) >= 0 && action == writeData && !d.isRecorded(f)
}

// sweep deletes the unused segments among those whose keys have a prefix.
type sweep struct {
	*Copier
	store           destination.Store
	to, prefix, own string
	heads           iter.Seq[string]                 // may be nil
	needed          func(keep func(id string)) error // may be nil
	mayDelete       func(context.Context) error
	report          *env.Report
}

func (w *sweep) run(ctx context.Context) error {
	space := spill.New(w.env.Spill).OrMemory()
	defer space.Close()
	sizes, used := space.NewMap(), space.NewMap()
	if w.heads != nil { // if all segments have their heads, nothing else has to be read
		for id := range w.heads {
			used.Put(string(container.SetOf(id)), "")
		}
	}
	isEmpty := true
	err := w.store.Each(ctx, w.prefix, func(o objects.Info) {
		if set, _ := container.ParseSegmentKey(o.Key); !used.Has(string(set)) {
			sizes.Put(o.Key, spill.Key(uint64(o.Size)))
			isEmpty = false
		}
	})
	if err != nil || isEmpty {
		return err
	}
	if err := w.findUsedSets(ctx, used); err != nil {
		return err
	}
	var last container.SegmentSet
	for key, size := range sizes.Scan("") {
		set, _ := container.ParseSegmentKey(key)
		if set == "" || used.Has(string(set)) || space.Err() != nil {
			continue
		}
		if last == "" { // a power cut must not bring back a draft whose segments are going
			if _, err := w.worker.Barrier(); err != nil {
				return err
			}
		}
		if set != last {
			if err := w.mayDelete(ctx); err != nil {
				return err
			}
			last = set
		}
		if err := w.store.Delete(ctx, key); err == nil {
			w.env.Add(w.report, env.Report{Objects: 1, Bytes: int64(spill.Number(size, 0))})
		} else if !env.Is(err, objects.ErrLocked) {
			return err
		}
	}
	return space.Err()
}

func (w *sweep) findUsedSets(ctx context.Context, used *spill.Map) error {
	drafts, err := w.listDrafts(w.to)
	if err != nil {
		return err
	}
	for _, d := range drafts {
		used.Put(string(d.set), "")
	}
	written, err := w.writtenSets(w.to, w.own)
	if err != nil {
		return err
	}
	for set := range written {
		used.Put(string(set), "")
	}
	keep := func(id string) {
		if set := container.SetOf(id); set != "" {
			used.Put(string(set), "")
		}
	}
	err = w.store.Each(ctx, destination.ObjectsPrefix, func(o objects.Info) { keep(destination.ObjectID(o.Key)) })
	if err != nil || w.needed == nil {
		return err
	}
	return w.needed(keep)
}
