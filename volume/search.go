// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/srch"
)

// SearchXattrs returns inodes from first to last that may have the xattr name, in
// ascending order, at most limit. end is true if there are no more; without it a
// search from behind the last one may find more, unless this one found none.
//
// It finds what is durable, and other inodes too: those whose xattr has a name of
// the same hash, or was removed since. EINVAL for a name without the tag srch.
// See doc/reference/semantics.md#srch.
func (v *Volume) SearchXattrs(
	c *Caller, name string, first, last format.Ino, limit int,
) (inos []format.Ino, end bool, err error) {
	if t, ok := format.ParseTags(name); !ok || t&format.TagSrch == 0 {
		return nil, false, syscall.EINVAL
	}
	v.m.SrchSearchXattrs.Add(1)
	o := v.start(c)
	defer o.end()
	if err := v.awaitCommits(&o.wait, true); err != nil {
		return nil, false, o.lockError(err)
	}
	s := srch.NewSearch(v.cache, format.Hash64(name), first, last, limit)
	for cut := true; cut && len(inos) == 0; {
		if err := v.search(&o.wait, s); err != nil {
			return nil, false, fmt.Errorf("volume: search for xattrs: %w", err)
		}
		if inos, cut = s.Found(); cut && len(inos) == 0 {
			v.m.SrchSearchRetryEmpty.Add(1)
			s.Continue()
		}
		end = !cut
	}
	if len(inos) > limit {
		inos, end = inos[:limit], false
	}
	return inos, end, nil
}

// search lets s see all search files of one state of the volume. EIO if a block is stale
// in a state that is newer than the first in which it was: then it is damaged, however
// often other mounts commit.
func (v *Volume) search(c context.Context, s *srch.Search) error {
	var before, stale *format.StaleError
	for {
		r, err := v.service.GetRoots(c)
		if err != nil {
			return err
		}
		s.Reset()
		err = v.searchIn(c, s, &r)
		v.m.addSearch(&s.Counts)
		if !errors.As(err, &stale) {
			return err
		}
		v.m.SrchReadStale.Add(1)
		if before != nil && before.Ref == stale.Ref {
			return errors.Join(syscall.EIO, err)
		}
		before = stale
	}
}

func (v *Volume) searchIn(c context.Context, s *srch.Search, r *format.NetRoots) error {
	from, to := format.KeySrchLog(0), format.KeySrchFile(^uint64(0), ^format.Blkno(0))
	err := btree.Walk(v.cache, &r.SrchRoot, &from, &to, func(it *btree.Item) error {
		f, ok := format.Load[format.SrchFile](it.Val)
		switch {
		case !ok:
			return corrupt("srch item %v of %d bytes", it.Key, len(it.Val))
		case c.Err() != nil:
			return syscall.EINTR
		case it.Key.Type == format.TypeSrchLog:
			return s.Log(&f)
		}
		return s.Sorted(&f)
	})
	if err != nil {
		return err
	}
	trees, err := v.logTrees(&r.LogsRoot)
	for i := range trees {
		if err == nil {
			err = s.Log(&trees[i].SrchFile)
		}
	}
	return err
}
