// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package changes

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/client/scan"
	"scoutfs/format"
)

// Reasons for a gap.
const (
	gapResumed = "resumed" // an earlier run had the older view
	gapReused  = "reused"  // the volume has reused a block of a view
)

const (
	// A long list of changes moves on to a newer view after so many batches, since a view without a
	// pin does not last.
	batchesPerView = 16
	maxLostViews   = 100 // the most views that may become stale in a row
)

// Views is the part of a [scan.Volume] that a [Follower] uses.
type Views interface {
	Newest() (*view.View, error)
	Committed() (*scan.Snapshot, error)
}

// Follower is a [Feed] that also delivers deletions, renames and hard links. It takes views one
// after the other, and compares each with the one before.
//
// The other changes come from the same views. A path that was read from the mount could come and go
// between two views, and its deletion would never be delivered.
type Follower struct {
	views Views
	feed  Feed
	base  *scan.Snapshot // the last view, whose names the consumer may know
	gap   string         // why deletions before base may be missing, until that is delivered

	toldLinks bool // the consumer knows the hard links of base: see links.go
}

// NewFollower returns a follower that starts with the changes of a sequence number. resumed says
// that the consumer knows names from an earlier run. The caller must close it.
func NewFollower(mount Volume, views Views, from uint64, resumed bool) *Follower {
	f := &Follower{views: views, feed: Feed{vol: mount, next: format.IocWalkEntry{Major: from}}}
	if resumed {
		f.gap = gapResumed
	}
	return f
}

// Close drops the pin.
func (f *Follower) Close() {
	if f.base != nil {
		f.base.Close()
	}
}

// CatchUp is like [Feed.CatchUp]. It delivers deletions and renames as soon as they are committed.
// If it cannot tell them all, it delivers a line that says so.
func (f *Follower) CatchUp(ctx context.Context, fn func(*Line) error, flush func() error) error {
	s, err := f.feed.vol.StatfsMore()
	if err != nil {
		return fmt.Errorf("ask for the stable sequence number: %w", err)
	}
	for lost := 0; ; {
		more, err := f.round(ctx, s.CommittedSeq, fn, flush)
		if err == nil && !more {
			err = f.finishLinks(ctx, fn, flush)
		}
		switch {
		case errors.Is(err, view.ErrStale) && lost < maxLostViews:
			lost++
		case ctx.Err() != nil && errors.Is(err, context.Cause(ctx)):
			return nil
		case err != nil || !more:
			return err
		default:
			lost = 0
		}
	}
}

// round moves on to the newest view, and delivers some changes from it.
func (f *Follower) round(ctx context.Context, stable uint64, fn func(*Line) error, flush func() error,
) (more bool, err error) {
	if err := f.advance(ctx, fn); err != nil {
		return false, err
	}
	if f.gap != "" {
		if err := fn(&Line{Seq: f.feed.next.Major, Changed: "gap", Reason: f.gap}); err != nil {
			return false, err
		}
		f.gap = ""
	}
	if err := flush(); err != nil || f.feed.next.Major > stable {
		return false, err
	}
	// The leader calls a transaction stable a moment before the super block has it.
	inView, err := f.base.Stable()
	if err != nil {
		return false, err
	}
	stable = min(stable, inView)
	r := newReader(f.base.View)
	defer r.close()
	f.feed.inodes = r
	deliver := func(c Change) error {
		if err := fn(c.Line()); err != nil || f.toldLinks {
			return err
		}
		return r.deliverOtherNames(c, fn)
	}
	for range batchesPerView {
		if f.feed.next.Major > stable || ctx.Err() != nil {
			return false, nil
		}
		if err := f.feed.deliverSome(stable, deliver); err != nil {
			return false, err
		}
		if err := flush(); err != nil {
			return false, err
		}
	}
	return true, nil
}

// finishLinks delivers the hard links that the consumer still lacks when the feed has caught up.
func (f *Follower) finishLinks(ctx context.Context, fn func(*Line) error, flush func() error) error {
	if f.toldLinks {
		return nil
	}
	if err := deliverUnstableLinks(ctx, f.base.View, f.feed.next, fn); err != nil {
		return err
	}
	f.toldLinks = true
	return flush()
}

// advance replaces the base if the volume has a newer view, and delivers the difference.
func (f *Follower) advance(ctx context.Context, fn func(*Line) error) error {
	if f.base != nil {
		now, err := f.views.Newest()
		if err != nil || now.Super().Hdr.Seq == f.base.Super().Hdr.Seq {
			return err
		}
	}
	next, err := f.views.Committed()
	if err != nil {
		return err
	}
	old := f.base
	if old != nil && next.Super().Hdr.Seq <= old.Super().Hdr.Seq {
		next.Close() // the device shows a super block a moment before the leader pins it
		return nil
	}
	f.base = next
	if old == nil {
		return nil
	}
	defer old.Close()
	hasNewNames, err := compare(ctx, old.View, next.View, f.feed.next.Major, fn)
	if err == nil && f.toldLinks && hasNewNames {
		err = deliverNewLinks(ctx, old.View, next.View, f.feed.next.Major, fn)
	}
	if errors.Is(err, view.ErrStale) {
		f.gap = gapReused
		f.toldLinks = false
		return nil
	}
	return err
}

// compare delivers the names that an inode has lost, as one batch. It pairs them with those that
// the inode has got. hasNewNames is true if an inode has got more names than it has lost.
func compare(
	ctx context.Context, older, newer *view.View, seq uint64, fn func(*Line) error,
) (hasNewNames bool, err error) {
	before, after := newReader(older), newReader(newer)
	defer before.close()
	defer after.close()
	var held *Line // a line waits here until it is known whether it is the last
	err = view.Compare(ctx, older, newer, func(r *view.Relink) error {
		hasNewNames = hasNewNames || len(r.Added) > len(r.Removed)
		for i := range r.Removed {
			line, err := describeLoss(before, after, r, i)
			if err == nil && held != nil {
				err = fn(held)
			}
			if err != nil {
				return err
			}
			held, line.Seq = line, seq
		}
		return nil
	})
	if err != nil || held == nil {
		return hasNewNames, err
	}
	held.BatchEnd = true
	return hasNewNames, fn(held)
}

// describeLoss returns the line for the removed name number i.
func describeLoss(before, after *reader, r *view.Relink, i int) (*Line, error) {
	st, err := after.StatInode(r.Ino)
	links := st.Nlink
	if err == syscall.ESTALE || err == nil && links == 0 {
		st, err = before.StatInode(r.Ino)
	}
	if err != nil {
		return nil, fmt.Errorf("inode %d: %w", r.Ino, err)
	}
	old := Change{Ino: r.Ino, Type: st.Type(), Size: st.Size}
	if old.Path, old.Deep, err = before.path(&r.Removed[i]); err != nil {
		return nil, err
	}
	if i >= len(r.Added) {
		line := old.Line()
		line.Changed, line.Links = "deleted", &links
		return line, nil
	}
	now := old
	if now.Path, now.Deep, err = after.path(&r.Added[i]); err != nil {
		return nil, err
	}
	line := now.Line()
	line.Changed, line.OldPath, line.OldRaw, line.OldTooLong = "renamed", &old.Path, notText(old.Path), old.Deep
	return line, nil
}
