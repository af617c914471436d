// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
)

// verify does the checks of the round, and then plans the entries that their files need too. A new
// name does not wait for a copy that the store can give only later.
func (r *round) verify(ctx context.Context) {
	all := slices.Clone(r.checks)
	hasFailed := make(map[*inode.File]bool)
	done := func(c inode.Check, err error) {
		if errors.Is(err, objects.ErrCold) {
			r.postpone(retryFile, c.File.Ino)
		} else if err != nil {
			hasFailed[c.File] = true
			r.purpose.failed(r, &item{File: c.File, err: err})
		}
	}
	r.askForReadBack(ctx, done)
	r.inodes.Verify(ctx, r.destinations, r.checks, nil, done)
	from := r.destinations.Hasty().NewFetcher()
	defer from.Close()
	for _, c := range all {
		if action := entryAction(r.env, c.File, c.Copy); action != noAction && !hasFailed[c.File] {
			r.addItem(ctx, from, c.File, action)
		}
	}
}

// awaitsReadBack reports whether a copy stays unverified until its store has read it from tape.
// Other files wait for that when they are released. An imported file is offline from the start, and
// gives up its source as soon as its copies are verified.
func (c *Copier) awaitsReadBack(s destination.Store, f *inode.File) bool {
	return s.Traits().VerifiesLater && f.HasOrigin() && !c.dir.Policy().ReleasesBeforeReadBack()
}

// askForReadBack does those checks of the round that only wait for the store, and removes them.
// It calls done with the result of each.
func (r *round) askForReadBack(ctx context.Context, done func(inode.Check, error)) {
	if !slices.ContainsFunc(r.checks, func(c inode.Check) bool { return c.File.HasOrigin() }) {
		return
	}
	s, err := r.destinations.Store(ctx, r.to)
	if err != nil { // the checks report it
		return
	}
	answers := destination.ReadBacks{}
	r.checks = slices.DeleteFunc(r.checks, func(c inode.Check) bool {
		if !r.awaitsReadBack(s, c.File) {
			return false
		}
		isRead, err := answers.Of(ctx, s, c.Copy)
		switch {
		case env.Is(err, unix.ENOENT): // the read-back has failed, so the file needs another copy
			r.inodes.MarkDamaged(c.File, c.Copy, err)
			err = &destination.FetchError{Err: err, Lost: true}
		case isRead:
			err = r.inodes.MarkVerified(c.File, c.Copy)
		case err == nil:
			err = objects.ErrCold
		}
		done(c, err)
		return true
	})
}
