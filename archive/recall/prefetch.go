// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"errors"

	"scoutfs/archive/inode"
)

// A prefetch recalls files that no application waits for. It stays below a watermark, releases no
// file, and gives way to applications. If it is a guess, which [unasked] says, it also asks for no
// cold object, records neither a failure nor a use, and is not tried again.
//
// neighbours.go, sequence.go, rest.go and ordered.go choose the files, and this file does the rest.

var (
	errWatermark = errors.New("the volume has reached its watermark")
	errGivesWay  = errors.New("an application waits for the destination")
	errReserved  = errors.New("other prefetches have reserved the space")
)

// prefetch claims files, reserves room for those that fit, and recalls them. It calls done as
// [Recaller.recallAll] does, but not for the files that it leaves out. The error says why it has
// stopped early, or has not begun.
func (r *Recaller) prefetch(ctx context.Context, files []*inode.File, o options, done func(*recall)) error {
	policy := r.dir.Policy()
	if !policy.Recall.OnAccess {
		return nil
	}
	files, unclaim := r.claim(files, o.kind)
	defer unclaim()
	if len(files) == 0 {
		return nil
	}
	if err := r.room.refresh(o.countsUseAnew); err != nil {
		return err
	}
	watermark := o.watermark(policy)
	files, bytes := r.fitting(files, r.room.left(watermark))
	if len(files) == 0 {
		return errWatermark
	}
	release, ok := r.room.reserve(watermark, bytes)
	if !ok {
		return errReserved
	}
	defer release()

	var stop error
	pace := o.pace
	o.pace = func(n int) error {
		switch {
		case stop != nil:
		case n > 0 && r.room.left(watermark) <= 0: // applications have taken the space meanwhile
			stop = errWatermark
		case n > 0 && o.staysInObject && r.neighbours.mustPause(o.object.Destination):
			stop = errGivesWay
		default:
			return pace(n)
		}
		return stop
	}
	r.recallAll(ctx, files, o, done)
	return cmp.Or(stop, ctx.Err())
}

// claim returns the files that no other guess recalls. An urgent prefetch also takes the place of
// the recall for waiters, so an application that arrives meanwhile starts no second one.
func (r *Recaller) claim(files []*inode.File, k kind) (own []*inode.File, unclaim func()) {
	if k.purpose != unasked { // a guess might fail, and then drop its file
		return files, func() {}
	}
	for _, f := range files {
		if _, was := r.guessed.LoadOrStore(f.Ino, nil); was {
			continue
		}
		if k.isUrgent && !r.activate(f) {
			r.guessed.Delete(f.Ino)
			continue
		}
		own = append(own, f)
	}
	return own, func() {
		for _, f := range own {
			if k.isUrgent {
				r.active.Delete(f.Ino)
			}
			r.guessed.Delete(f.Ino)
		}
	}
}

// activate enters a file into r.active, unless it is there or has changed since it was examined.
func (r *Recaller) activate(f *inode.File) bool {
	if _, was := r.active.LoadOrStore(f.Ino, nil); was {
		return false
	}
	now, err := r.env.Volume.Peek(f.Ino)
	if err != nil || now.Offline != f.Offline {
		r.active.Delete(f.Ino)
		return false
	}
	return true
}

// fitting returns the files that fit into some room, in their order, and the bytes that they need.
func (r *Recaller) fitting(files []*inode.File, room int64) (list []*inode.File, bytes int64) {
	for _, f := range files {
		need := f.Offline
		if copies := r.inodes.CopiesToTry(f); len(copies) > 0 {
			need = spaceFor(f, copies[0])
		}
		if need <= room-bytes {
			list = append(list, f)
			bytes += need
		}
	}
	return list, bytes
}
