// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package changes

import (
	"context"
	"iter"
	"slices"
	"syscall"

	"scoutfs/btree/view"
	"scoutfs/format"
)

// A feed delivers one path of each inode. A follower also delivers each name of a file with hard
// links: all of them while it first reads the index, and afterwards those that a comparison of two
// views shows as new. So one more link costs the same few lines, however many links the file has.

// linked returns an inode if it has several names, and otherwise nil.
func (r *reader) linked(ino format.Ino) *view.Inode {
	in := r.files.Inode(ino)
	if in == nil || in.Nlink < 2 || in.Type() == syscall.S_IFDIR {
		return nil
	}
	return in
}

// deliverNames delivers a change of the metadata for each of some names of an inode.
func (r *reader) deliverNames(in *view.Inode, names iter.Seq[view.Name], seq uint64, fn func(*Line) error) (err error) {
	c := Change{Seq: seq, Ino: in.Ino, Type: in.Type(), Size: sizeOf(in)}
	for n := range names {
		if c.Path, c.Deep, err = r.path(&n); err != nil {
			return err
		}
		if err := fn(c.Line()); err != nil {
			return err
		}
	}
	return r.files.Err()
}

// deliverOtherNames follows a change from the feed with the names that it lacks.
func (r *reader) deliverOtherNames(c Change, fn func(*Line) error) error {
	in := r.linked(c.Ino)
	if in == nil || in.MetaSeq != c.Seq { // the other index has the inode again
		return r.files.Err()
	}
	return r.deliverNames(in, in.Names(), c.Seq, func(l *Line) error {
		if l.Path == c.Path {
			return nil
		}
		return fn(l)
	})
}

// deliverUnstableLinks delivers the hard links of the inodes that stand in the index from next on.
// The feed has not reached them, and no later comparison would show their names as new.
func deliverUnstableLinks(ctx context.Context, v *view.View, next format.IocWalkEntry, fn func(*Line) error) error {
	r := newReader(v)
	defer r.close()
	index := v.Cursor()
	defer index.Close()
	end := format.KeyMetaSeq(format.MaxKeyU64, format.Ino(format.MaxKeyU64))
	for it := range index.Items(format.KeyMetaSeq(next.Major, next.Ino), end) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if in := r.linked(format.Ino(it.Key.Third)); in != nil {
			if err := r.deliverNames(in, in.Names(), next.Major, fn); err != nil {
				return err
			}
		}
		if err := r.files.Err(); err != nil {
			return err
		}
	}
	return index.Err()
}

// deliverNewLinks delivers the hard links that only the newer view has, apart from those that count
// as renames. It compares the views once more, since these lines must follow the whole batch of
// deletions and renames, and may be too many to keep.
func deliverNewLinks(ctx context.Context, older, newer *view.View, seq uint64, fn func(*Line) error) error {
	before := newReader(older)
	defer before.close()
	after := newReader(newer)
	defer after.close()
	var complete format.Ino // an inode all of whose names were delivered
	return view.Compare(ctx, older, newer, func(r *view.Relink) error {
		if len(r.Added) <= len(r.Removed) || r.Ino == complete {
			return nil
		}
		in := after.linked(r.Ino)
		if in == nil {
			return after.files.Err()
		}
		if before.linked(r.Ino) != nil {
			return after.deliverNames(in, slices.Values(r.Added[len(r.Removed):]), seq, fn)
		}
		// The feed may not have delivered the name that was the only one.
		complete = r.Ino
		return after.deliverNames(in, in.Names(), seq, fn)
	})
}
