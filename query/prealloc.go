// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/format"
)

// FreeOptions are the options of [Query.FreePreallocated].
type FreeOptions struct {
	All    bool // also free the blocks that a write cannot have added with the default options
	DryRun bool // only add up
}

// Freed is the result of [Query.FreePreallocated].
type Freed struct {
	Files uint64 `json:"files"`
	Bytes uint64 `json:"freed_bytes"`
	// Kept is the preallocated space that stays because it takes [FreeOptions].All.
	Kept uint64 `json:"kept_bytes"`
	// Skipped is the space of files that have changed since the view, or serve as block devices.
	Skipped uint64 `json:"skipped_bytes"`
}

// tail has the preallocated extents behind the end of a file.
type tail struct {
	ino     format.Ino
	extents []view.Extent
	// isOfWrite says that a write may have left them. The format does not record that, so a small
	// fallocate looks the same.
	isOfWrite bool
}

type tails []tail

// Reset empties the part.
func (p *tails) Reset() { *p = (*p)[:0] }

func (p *tails) add(f *File) error {
	if f.Type() != syscall.S_IFREG {
		return nil
	}
	t := tail{ino: f.Ino}
	for e := range f.Extents() {
		if e.First >= f.endBlock() && e.Flags == format.ExtentUnwritten {
			t.extents = append(t.extents, e)
		}
	}
	if len(t.extents) > 0 {
		// A write adds one extent, which is shorter than the data before it.
		t.isOfWrite = len(t.extents) == 1 && t.extents[0].First == f.endBlock() &&
			t.extents[0].Blocks < min(f.OnlineBlocks+f.OfflineBlocks, format.DefaultDataPreallocBlocks)
		*p = append(*p, t)
	}
	return nil
}

// FreePreallocated frees the blocks that writes have preallocated behind the ends of the files. The
// result also counts what was done before an error.
func (q *Query) FreePreallocated(ctx context.Context, o FreeOptions) (sum Freed, err error) {
	if q.mount == nil && !o.DryRun {
		return sum, errors.New("only a mount can free blocks: give a path in the mounted volume")
	}
	err = Run(ctx, q, Want{Once: true, NoPaths: true}, (*tails).add, func(p *tails) error {
		for _, t := range *p {
			if err := q.freeTail(t, o, &sum); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && !o.DryRun {
		err = q.mount.Commit()
	}
	return sum, err
}

func (q *Query) freeTail(t tail, o FreeOptions, sum *Freed) error {
	before := sum.Bytes
	for _, e := range t.extents {
		bytes := e.Blocks * format.SmallSize
		if !t.isOfWrite && !o.All {
			sum.Kept += bytes
			continue
		}
		var err error
		if !o.DryRun {
			err = q.mount.FreePreallocated(t.ino, e.First*format.SmallSize, bytes)
		}
		switch err {
		case nil:
			sum.Bytes += bytes
		case syscall.ESTALE, syscall.ENOENT, syscall.ETXTBSY:
			sum.Skipped += bytes
		case syscall.ENOTTY:
			return fmt.Errorf("the daemon of %s is too old to free these blocks: run scoutfs upgrade", q.mount.Dir())
		default:
			return fmt.Errorf("cannot free the blocks of inode %d in %s: %w", t.ino, q.mount.Dir(), err)
		}
	}
	if sum.Bytes > before {
		sum.Files++
	}
	return nil
}
