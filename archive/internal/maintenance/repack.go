// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/copier"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/objects"
	"scoutfs/format"
)

// overhead is copier.MemberBytes with the names and xattrs, which stand in headers, checksums and index. If it were too low, each
// repack would move the file again.
func overhead(e *container.Entry) int64 {
	n := copier.MemberBytes * max(len(e.Links), 1)
	for _, l := range e.Links {
		n += 3 * len(l.Path)
	}
	for _, x := range e.Xattrs {
		n += 2 * (len(x.Name) + len(x.Value) + 32)
	}
	return int64(n)
}

// isHalfEmpty reports whether an object is in use, but more than half empty.
func isHalfEmpty(live, size int64) bool { return live > 0 && 2*(live+2*copier.MemberBytes) < size }

// repack deletes the dumps and objects that are not needed any more, and copies the files of objects that are more than
// half empty into new ones. These objects go in a later run, when no dump refers to them. The report has the files that were
// moved, and the objects that were deleted with their bytes.
func (m *Tasks) repack(ctx context.Context, r *env.Report) error {
	// The order is the proof: an object that is listed and has no intent afterwards has all its records before the dump begins.
	stores, listed := make(map[string]destination.Store), make(map[string][]objects.Info)
	for _, name := range m.dir.Policy().Names() {
		s, err := m.destinations.Own(ctx, name)
		if err == nil {
			listed[name], err = s.List(ctx, destination.ObjectsPrefix)
		}
		if err != nil {
			m.env.Fail(r, "cannot repack a destination", name, err)
		} else {
			stores[name] = s
		}
	}
	intents, err := copier.Unrecorded(m.dir)
	if err != nil {
		return err
	}
	var dumped env.Report
	now, err := m.dumpTo(ctx, stores, &dumped)
	if err != nil {
		return err
	}
	if now.Missing > 0 {
		return fmt.Errorf("nothing is deleted while inodes cannot be read: %s: %w", dumped.Error, unix.EIO)
	}
	r.Failed, r.Error = r.Failed+dumped.Failed, cmp.Or(r.Error, dumped.Error)
	halfEmpty := make(map[destination.Place]bool)
	for name, s := range stores {
		list := slices.DeleteFunc(listed[name], func(o objects.Info) bool {
			return intents[destination.Place{Destination: name, Object: destination.ObjectID(o.Key)}] || destination.ObjectKey(destination.ObjectID(o.Key)) != o.Key
		})
		if err := m.expire(ctx, name, s, now, list, r); err != nil {
			m.env.Fail(r, "cannot delete from a destination", name, err)
		}
		for _, o := range list {
			if isHalfEmpty(now.Live[name][destination.ObjectID(o.Key)], o.Size) {
				halfEmpty[destination.Place{Destination: name, Object: destination.ObjectID(o.Key)}] = true
			}
		}
	}
	if len(halfEmpty) == 0 {
		return nil
	}
	return m.evacuate(ctx, halfEmpty, r)
}

// expire deletes from one destination. It keeps the dumps of the time for which deleted files are kept, and the last whole one
// before. A file that was deleted in that time is in one of them, or in an object that is newer than the oldest.
func (m *Tasks) expire(ctx context.Context, name string, s destination.Store, now *catalog.Summary, list []objects.Info, r *env.Report) error {
	ids, err := catalog.Dumps(ctx, s)
	if err != nil {
		return err
	}
	needed, oldest := make(map[string]int64), ""
	maps.Copy(needed, now.Live[name]) // also if the destination was too full for it
	for _, id := range slices.Backward(ids) {
		sum, err := catalog.ReadSummary(ctx, s, id)
		if err != nil {
			return err
		}
		maps.Copy(needed, sum.Live[name])
		if sum.Missing == 0 && now.Start.Sub(sum.Start) >= m.dir.Policy().Maintenance.KeepDeleted.Duration {
			oldest = id
			break
		}
	}
	parts, err := s.List(ctx, destination.DumpsPrefix)
	if err == nil { // the dump took time
		_, err = m.destinations.Own(ctx, name)
	}
	for _, o := range parts { // a summary comes before its entries
		if err == nil && o.Key < destination.DumpsPrefix+oldest {
			err = s.Delete(ctx, o.Key)
		}
	}
	for _, o := range list {
		if id := destination.ObjectID(o.Key); err == nil && needed[id] == 0 && id < oldest {
			if err = s.Delete(ctx, o.Key); err == nil {
				r.Objects, r.Bytes = r.Objects+1, r.Bytes+o.Size
			}
		}
	}
	return err
}

// evacuate makes new copies for those in the objects.
func (m *Tasks) evacuate(ctx context.Context, halfEmpty map[destination.Place]bool, r *env.Report) error {
	inos := make(map[string][]format.Ino)
	isToMove := func(f *inode.File, name string) bool {
		c := f.CopyAt(name)
		return c != nil && halfEmpty[destination.PlaceOf(c)]
	}
	err := m.eachFile(ctx, nil, r, func(f *inode.File) error {
		for _, name := range m.dir.Policy().Names() {
			if isToMove(f, name) {
				inos[name] = append(inos[name], f.Ino)
			}
		}
		return nil
	})
	for name := range inos {
		var moved env.Report
		err = env.First(err, m.copier.Rewrite(ctx, name, inos[name], func(f *inode.File) bool { return isToMove(f, name) }, &moved))
		m.env.Add(r, env.Report{Files: moved.Files, Failed: moved.Failed, Error: moved.Error})
	}
	return err
}
