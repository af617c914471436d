// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
)

// memberBytes is about what a file takes in an object beside its data: headers, padding and its entry.
const memberBytes = 2560

// overhead is memberBytes with the names and xattrs, which stand in headers, checksums and index. If it were too low, each
// repack would move the file again.
func overhead(e *container.Entry) int64 {
	n := memberBytes * max(len(e.Links), 1)
	for _, l := range e.Links {
		n += 3 * len(l.Path)
	}
	for _, x := range e.Xattrs {
		n += 2 * (len(x.Name) + len(x.Value) + 32)
	}
	return int64(n)
}

// isSparse reports whether an object is in use, but more than half empty.
func isSparse(live, size int64) bool { return live > 0 && 2*(live+2*memberBytes) < size }

// repack deletes the dumps and objects that are not needed any more, and copies the files of objects that are more than
// half empty into new ones. These objects go in a later run, when no dump refers to them. The report has the files that were
// moved, and the objects that were deleted with their bytes.
func (a *Archive) repack(ctx context.Context, r *Report) error {
	// The order is the proof: an object that is listed and has no intent afterwards has all its records before the dump begins.
	stores, listed := make(map[string]store), make(map[string][]objects.Info)
	for _, name := range a.policy.Load().Names() {
		s, err := a.ownStore(ctx, name)
		if err == nil {
			listed[name], err = s.list(ctx, objectsPrefix)
		}
		if err != nil {
			a.fail(r, "cannot repack a destination", name, err)
		} else {
			stores[name] = s
		}
	}
	intents, err := a.intents()
	renamed, againErr := a.intents() // one listing may miss an intent that its writer gives up
	if err = cmp.Or(err, againErr); err != nil {
		return err
	}
	maps.Copy(intents, renamed)
	var dumped Report
	now, err := a.dumpTo(ctx, stores, &dumped)
	if err != nil {
		return err
	}
	if now.Missing > 0 {
		return fmt.Errorf("nothing is deleted while inodes cannot be read: %s: %w", dumped.Error, unix.EIO)
	}
	r.Failed, r.Error = r.Failed+dumped.Failed, cmp.Or(r.Error, dumped.Error)
	sparse := make(map[place]bool)
	for name, s := range stores {
		list := slices.DeleteFunc(listed[name], func(o objects.Info) bool {
			return intents[place{name, objectID(o.Key)}] != "" || objectKey(objectID(o.Key)) != o.Key
		})
		if err := a.expire(ctx, name, s, now, list, r); err != nil {
			a.fail(r, "cannot delete from a destination", name, err)
		}
		for _, o := range list {
			if isSparse(now.Live[name][objectID(o.Key)], o.Size) {
				sparse[place{name, objectID(o.Key)}] = true
			}
		}
	}
	if len(sparse) == 0 {
		return nil
	}
	return a.evacuate(ctx, sparse, r)
}

// expire deletes from one destination. It keeps the dumps of the time for which deleted files are kept, and the last whole one
// before. A file that was deleted in that time is in one of them, or in an object that is newer than the oldest.
func (a *Archive) expire(ctx context.Context, name string, s store, now *summary, list []objects.Info, r *Report) error {
	ids, err := s.dumps(ctx)
	if err != nil {
		return err
	}
	needed, oldest := make(map[string]int64), ""
	maps.Copy(needed, now.Live[name]) // also if the destination was too full for it
	for _, id := range slices.Backward(ids) {
		sum, err := s.summary(ctx, id)
		if err != nil {
			return err
		}
		maps.Copy(needed, sum.Live[name])
		if sum.Missing == 0 && now.Start.Sub(sum.Start) >= a.policy.Load().Maintenance.KeepDeleted.Duration {
			oldest = id
			break
		}
	}
	parts, err := s.list(ctx, dumpsPrefix)
	if err == nil { // the dump took time
		_, err = a.ownStore(ctx, name)
	}
	for _, o := range parts { // a summary comes before its entries
		if err == nil && o.Key < dumpsPrefix+oldest {
			err = s.delete(ctx, o.Key)
		}
	}
	for _, o := range list {
		if id := objectID(o.Key); err == nil && needed[id] == 0 && id < oldest {
			if err = s.delete(ctx, o.Key); err == nil {
				r.Objects, r.Bytes = r.Objects+1, r.Bytes+o.Size
			}
		}
	}
	return err
}

// evacuate makes new copies for those in the objects.
func (a *Archive) evacuate(ctx context.Context, sparse map[place]bool, r *Report) error {
	var moved Report
	items := make(map[string][]*item)
	write := func(atEnd bool) error {
		for name := range items {
			full, last := a.split(items[name])
			if items[name] = last; atEnd && last != nil {
				full = append(full, last)
			}
			for _, list := range full {
				a.chooseSources(list)
				if err := a.pack(ctx, name, list, &moved); err != nil {
					return err
				}
				for _, it := range list {
					if err := ignore(cmp.Or(it.err, a.updateMarks(it.file)), unix.ESTALE, objects.ErrCold); err != nil {
						a.fail(r, "cannot move a copy: its object stays", it.Path(), err)
					}
				}
			}
		}
		r.Files = moved.Files
		return nil
	}
	err := a.eachFile(ctx, r, func(files []*file) error {
		for _, f := range files {
			for i := range f.Copies {
				if c := &f.Copies[i]; sparse[placeOf(c)] && c == f.copyAt(c.Destination) {
					items[c.Destination] = append(items[c.Destination], &item{file: f, withData: true})
				}
			}
		}
		return write(false)
	})
	if err != nil {
		return err
	}
	return write(true)
}
