// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// intent is a file WORKER.DESTINATION.OBJECT in [state.IntentsDir]. It protects an object
// from a repack until the files have recorded their copies.
type intent struct {
	destination.Place
	dir    format.Ino
	worker string

	generation uint64 // the generation in the object's index, once that is known
}

func (in intent) name() string { return in.worker + "." + in.Destination + "." + in.Object }

// pack writes an object, reads it back, and records the copies. Items that fail get their err and
// are left out; the result is about the destination or the volume. It calls written before the
// read-back.
func (r *round) pack(ctx context.Context, items []*item, written func()) error {
	v := r.env.Volume
	s, err := r.destinations.Own(ctx, r.to)
	if err != nil {
		return err
	}
	in := intent{Place: destination.Place{Destination: r.to, Object: r.env.NewID()}, worker: r.worker.Name}
	var d *draft
	if items[0].segmentSize > 0 {
		if d, err = r.draftFor(ctx, s, items[0]); err != nil {
			return err
		}
		in.Object = d.set.Head(in.Object)
	} else if items[0].isSparse {
		in.Object += container.SparseSuffix
	}
	if in.dir, err = r.dir.Sub(state.IntentsDir); err != nil {
		return err
	}
	if _, err := state.MakeFile(v, in.dir, in.name()); err != nil {
		return fmt.Errorf("create %s: %w", r.dir.Path(state.IntentsDir, in.name()), err)
	}
	// If this attempt fails, the object may be there all the same. Any worker finishes an intent
	// that has no worker.
	defer func() { _ = v.Rename(in.dir, in.name(), in.dir, intent{Place: in.Place, worker: "none"}.name()) }()
	if err := r.announce(in.Place); err != nil {
		return err
	}
	if in.generation, err = r.dir.Generation(); err != nil {
		return err
	}
	l := r.newObjectTree(r.to, in.generation)
	upload, live := r.show(ctx, items)
	defer live.End()
	for err = errLeftOut; err == errLeftOut; {
		if items = slices.DeleteFunc(slices.Clone(items),
			func(it *item) bool { return it.err != nil }); len(items) == 0 {
			return env.IgnoreGone(v.Remove(in.dir, in.name()))
		}
		if d != nil {
			err = r.writeSegmented(upload, s, l, in.Place, items[0], d)
		} else {
			err = r.writeObject(upload, s, l, in.Place, items)
		}
	}
	isHuge := d != nil || items[0].weight() >= r.limits.size
	if isHuge && env.Is(err, unix.ENOSPC, unix.EDQUOT, unix.EFBIG) {
		items[0].err = err // the destination may have room for all others, so it must not count as failing
		if errors.Is(err, unix.EFBIG) {
			items[0].err = fmt.Errorf("%w: set segment_size in [objects] of the policy below the "+
				"destination's limit", err)
		}
		return nil
	}
	if err != nil {
		return err
	}
	written()
	live.End()
	r.env.Record(ctx, eventOf(activity.Copy, in.Place, items))
	if err := r.record(ctx, s, in, items, r.report); err != nil {
		return err
	}
	l.followMoves(ctx, s, r.report)
	return nil
}

// announce must precede the writing of an object. It also commits the object's intent.
func (c *Copier) announce(at destination.Place) error {
	r, err := c.destinations.Register(at.Destination)
	if err == nil && !HasEmptyIndex(at.Object) {
		err = r.SetLeads(destination.ObjectLead, slices.Values([]string{at.Object}))
	}
	if err != nil {
		return err
	}
	return r.Announce(at.Object)
}

// errOldGeneration is for an object whose entries a restore would pass over.
var errOldGeneration = errors.New("a take-over has begun a new generation since the object was written")

// record reads a new object back, writes its copies into the xattrs of the files, and removes the
// intent. Copies in a cold object stay unverified, unless the destination trusts its uploads.
func (c *Copier) record(ctx context.Context, s destination.Store, in intent, items []*item, r *env.Report) error {
	v := c.env.Volume
	if err := env.Ignore(c.readBack(ctx, s, in.Place, items), objects.ErrCold); err != nil {
		return fmt.Errorf("read back %s from %v: %w", destination.ObjectKey(in.Object), s, err)
	}
	if _, err := v.Lookup(in.dir, in.name()); err != nil { // nothing protects the object
		return fmt.Errorf("another process has removed %s: %w", c.dir.Path(state.IntentsDir, in.name()), err)
	}
	if now, err := c.dir.Generation(); err != nil || now != in.generation {
		return cmp.Or(err, errOldGeneration)
	}
	inode.Together(c.inodes, items, func(t *inode.Table, _ int, it *item) {
		known, store := it.copy, t.AddCopy
		if known == nil {
			known, store = it.CopyAt(in.Destination), t.ChangeCopy
		}
		if it.err != nil || known == nil {
			return
		}
		if it.input != nil && source.Is(it.input.Destination) { // this read may have fixed its checksum
			if it.err = t.MarkVerified(it.File, it.input); it.err != nil {
				return
			}
		}
		known.Metadata, known.DataSeq, known.Mtime = inode.MetadataSum(v.Fsid(), &it.Entry), it.DataSeq, it.Mtime
		if it.err = store(it.Ino, known); it.err == nil && it.copy != nil {
			c.env.Done(ctx, r, it.Ino, it.Size, it.DataBytes())
		}
	})
	c.env.Add(r, env.Report{Objects: 1})
	if len(items) == 1 && items[0].err == nil {
		c.dropDrafts(in.Place)
	}
	return env.IgnoreGone(v.Remove(in.dir, in.name()))
}

func (c *Copier) readBack(ctx context.Context, s destination.Store, at destination.Place, items []*item) error {
	info, err := c.destinations.RecordSizes(ctx, s, at)
	if err != nil {
		return err
	}
	traits, readIndex := s.Traits(), s.ReadInnerIndex
	if traits.TrustsUploads && traits.WarmIndexes {
		readIndex = s.ReadIndex
	}
	checkIndex := func() error {
		if traits.TrustsUploads && !traits.WarmIndexes {
			return nil
		}
		// The first entry comes after the checksum of all was compared.
		return env.Ignore(readIndex(ctx, info, func(uint64, *container.Entry) error { return fs.SkipAll }), fs.SkipAll)
	}
	items = slices.DeleteFunc(slices.Clone(items), func(it *item) bool { return it.err != nil || it.copy == nil })
	if !traits.TrustsUploads {
		return s.Both(checkIndex, func() error { return c.readCopies(ctx, at, items) })
	}
	if err := checkIndex(); err != nil {
		return err
	}
	if traits.HasRanges { // a program may have to load a medium for a read
		if err := s.CheckReadable(ctx, info); err != nil {
			return err
		}
	}
	if container.SetOf(at.Object) != "" {
		if info, err = s.StatData(ctx, at.Object); err != nil {
			return err
		}
	}
	return c.trust(s, info, items)
}

// readCopies verifies the copies in a new object.
func (c *Copier) readCopies(ctx context.Context, at destination.Place, items []*item) error {
	from := c.destinations.NewFetcher()
	defer from.Close()
	for _, it := range items {
		from.Announce(it.copy)
	}
	ctx, live := c.env.Show(ctx, activity.Verify, 0, dataOf(items))
	defer live.End()
	from.Progress = live.Advance
	for _, it := range items {
		live.Reach(it.Path(), it.UID, at.Destination)
		err := from.CheckPieces(ctx, it.copy)
		if errors.Is(err, container.ErrBadPieces) {
			err = fmt.Errorf("%w: %w", err, container.ErrDamaged)
		}
		if err == nil && !it.isReadBack {
			_, err = from.Read(ctx, container.Discard, it.copy)
		}
		if ctx.Err() == nil {
			c.destinations.CountVerification(at.Destination, err)
		}
		if err != nil {
			return err
		}
		it.copy.Verified = c.env.Now().Unix()
		live.Finish(destination.StoredBytes(it.copy))
	}
	if len(items) > 0 {
		event := eventOf(activity.Verify, at, items)
		event.Cause = "read-back"
		c.env.Record(ctx, event)
	}
	return nil
}

// trust counts the copies in a new object as verified without reading them.
func (c *Copier) trust(s destination.Store, o objects.Info, items []*item) error {
	for _, it := range items {
		if env.SumOf(it.copy.Offset, destination.StoredBytes(it.copy)) > o.Size {
			return fmt.Errorf("the object is too short: %w", container.ErrDamaged)
		}
	}
	for _, it := range items {
		if !c.awaitsReadBack(s, it.File) {
			it.copy.Verified = c.env.Now().Unix()
		}
	}
	return nil
}

func listIntents(dir *state.Dir) (intents []intent, _ error) {
	ino, list, err := dir.List(state.IntentsDir)
	for _, e := range list {
		if parts := strings.Split(e.Name, "."); len(parts) == 3 {
			at := destination.Place{Destination: parts[1], Object: parts[2]}
			intents = append(intents, intent{Place: at, dir: ino, worker: parts[0]})
		}
	}
	return intents, err
}

// Unrecorded returns the objects whose copies the files may not have recorded yet.
func Unrecorded(dir *state.Dir) (map[destination.Place]bool, error) {
	places := make(map[destination.Place]bool)
	for range 2 { // one listing may miss an intent that its writer gives up
		intents, err := listIntents(dir)
		if err != nil {
			return nil, err
		}
		for _, in := range intents {
			places[in.Place] = true
		}
	}
	return places, nil
}

// AdoptOrphans finishes the objects of a destination whose writers died or gave up. It also drops
// the intents of destinations that the policy has lost.
func (c *Copier) AdoptOrphans(ctx context.Context, to string) error {
	intents, err := listIntents(c.dir)
	if len(intents) == 0 {
		return err
	}
	alive, _, err := c.worker.Workers()
	if err != nil {
		return err
	}
	for _, in := range intents {
		d := c.destinations.Get(in.Destination)
		isWritten := slices.ContainsFunc(alive, func(m state.WorkerNote) bool { return m.Name == in.worker })
		if isWritten || d.Address != "" && (in.Destination != to || d.Writes.Pause() > 0) {
			continue
		}
		err := c.adopt(ctx, in)
		if err == nil || env.Is(err, unix.ENOENT, container.ErrDamaged, objects.ErrCold, errOldGeneration) ||
			destination.IsLost(err) || d.Address == "" {
			_ = c.env.Volume.Remove(in.dir, in.name()) // the job is done again, and a repack deletes what is of no use
		} else if ctx.Err() == nil {
			d.Writes.Note(err)
		}
	}
	return nil
}

func (c *Copier) adopt(ctx context.Context, in intent) error {
	ctx = activity.WithCause(ctx, activity.Cause{IsAside: true})
	s, err := c.destinations.Own(ctx, in.Destination)
	if err != nil {
		return err
	}
	info, err := s.Stat(ctx, destination.ObjectKey(in.Object))
	if err != nil {
		return err
	}
	var items []*item
	var inos []format.Ino
	err = s.ReadIndex(ctx, info, func(generation uint64, e *container.Entry) error {
		in.generation = generation
		n := len(e.Copies) - 1
		if n < 0 || destination.PlaceOf(&e.Copies[n]) != in.Place {
			return nil
		}
		if e.Copies[n].IsMixed { // a crash may have taken its file back to that version
			return nil
		}
		if attrs, err := c.env.Volume.Attrs(e.Ino); err == nil && attrs.Version == e.Version {
			items = append(items, &item{File: &inode.File{Entry: *e, DataSeq: attrs.DataSeq}, copy: &e.Copies[n]})
			inos = append(inos, e.Ino)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := c.record(ctx, s, in, items, new(env.Report)); err != nil {
		return err
	}
	for batch := range slices.Chunk(inos, env.MaxTogether) {
		c.settleAdopted(ctx, batch)
	}
	return ctx.Err()
}

// settleAdopted does what the writer of an object would have done after recording its copies.
func (c *Copier) settleAdopted(ctx context.Context, inos []format.Ino) {
	var files []*inode.File
	for f, err := range c.inodes.Each(inos, inode.Brief) {
		if err == nil {
			files = append(files, f)
		}
	}
	// This drops the copies that the new ones replace. Otherwise the next scan does that.
	c.inodes.SettleAll(files, func(*inode.File, error) {})

}
