// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
)

// smallFile is the size up to which files are staged together, and also how many bytes of them end
// a [smallBatch].
const smallFile = 4 << 20

// isSmall reports whether one call can stage a file from a copy: it has no holes and no online
// data.
func isSmall(f *inode.File, c *container.Copy) bool {
	return f.Size <= smallFile && c.Size == f.Size && !c.IsSparse() && f.Online == 0 && f.Offline >= f.Size &&
		c.Pieces == (container.Span{})
}

// smallBatch has the verified contents of small files, which are staged with few requests.
type smallBatch struct {
	files []fetched
	bytes int64
}

type fetched struct {
	*recall
	data []byte
}

// fetch adds a file, unless its first untried copy fails.
func (b *smallBatch) fetch(ctx context.Context, from *destination.Fetcher, rc *recall) error {
	data := make([]byte, rc.Size)
	_, err := from.Read(ctx, container.Buffer(data), rc.untried[0].Copy)
	if err == nil {
		b.files, b.bytes = append(b.files, fetched{rc, data}), b.bytes+rc.Size
	}
	return err
}

func (b *smallBatch) isFull() bool { return len(b.files) >= env.MaxTogether || b.bytes >= smallFile }

// stageSmall stages and marks the files of a batch, and empties it. It leaves no trace of a failure
// in a file: the caller may try such a file alone.
func (r *Recaller) stageSmall(ctx context.Context, b *smallBatch, purpose purpose) (done, failed []*recall) {
	charge := r.quota.chargeMany(purpose)
	errs := make([]error, len(b.files))
	env.Together(r.env.Volume, b.files, func(v env.Volume, i int, f fetched) {
		f.last = attempt{}
		isFirst, leave := r.spots.join(spot{ino: f.Ino})
		defer leave()
		if now, err := v.Peek(f.Ino); err != nil || now.Offline == 0 { // another recall was faster
			errs[i] = err
			return
		}
		undo, err := charge(f.File, f.Offline)
		if err == nil {
			if err = v.Stage(f.Ino, f.DataVersion, 0, f.data); err != nil {
				undo()
			} else if isFirst(0) {
				f.last.staged = f.Size
				r.room.take(f.Offline)
			}
		}
		errs[i] = err
	})
	var files []*inode.File
	for i, f := range b.files {
		if errs[i] != nil {
			failed = append(failed, f.recall)
			continue
		}
		r.fetches.arrive(destination.PlaceOf(f.untried[0].Copy))
		f.isUnasked = purpose == unasked
		r.report(ctx, f.recall, true)
		f.tried(nil)
		done, files = append(done, f.recall), append(files, f.File)
	}
	r.inodes.Settling(files, func(t *inode.Table, i int, _ *inode.File) { done[i].mark(t) })
	*b = smallBatch{}
	return done, failed
}
