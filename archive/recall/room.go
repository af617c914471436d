// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/format"
)

const (
	// minBehind is how much of a file must be online for a release while applications read it. That
	// is several times what one read needs, so they get on between two releases.
	minBehind = 16 << 20
	// behindLimit is how long a recall waits for such a release.
	behindLimit = time.Minute
)

// withRoom repeats a step that finds the volume full, as long as it can release about n bytes for
// it.
func (r *Recaller) withRoom(ctx context.Context, from *destination.Fetcher, o options, n int64,
	step func() error) error {
	for {
		seen := r.freed.Load()
		err := step()
		mayRelease := n > 0 && !o.isPrefetch()
		if !errors.Is(err, unix.ENOSPC) || !mayRelease || !r.makeRoom(ctx, from.Destinations(), o, n, seen) {
			return err
		}
	}
}

// makeRoom reports whether any recall has released files since r.freed was seen. Recalls take
// turns, since each would otherwise find the same files, or find them gone and give up.
func (r *Recaller) makeRoom(ctx context.Context, set *destination.Set, o options, n, seen int64) bool {
	activity.Of(ctx).Wait(activity.ForSpace)
	defer activity.Of(ctx).Wait("")
	ctx = activity.WithCause(ctx, activity.Cause{Name: "space"})
	defer r.freeing.Acquire()()
	if r.freed.Load() != seen {
		return true
	}
	// A request that is too large for the volume must not push out its own files. The time of a
	// recall has whole seconds.
	isOfOthers := func(f *inode.File) bool { return o.followsWaiters || f.Recalled.Unix() < o.asked.Unix() }
	wasRecalled := func(f *inode.File) bool {
		return (f.Offline > 0 || !f.Recalled.Before(f.Changed())) && isOfOthers(f)
	}
	isAtRest := func(f *inode.File) bool { return isOfOthers(f) && r.releaser.isNotWritten(f) }
	_ = r.env.Volume.Commit() // a search finds only what is committed
	released, _ := r.releaser.free(ctx, set, n, nil, func() bool { return true })
	for _, early := range []func(*inode.File) bool{wasRecalled, isAtRest} {
		if released.Files > 0 {
			break
		}
		// The last search has examined all files in vain, which must not recur for each small one.
		space, _ := r.env.Volume.Space()
		released, _ = r.releaser.free(ctx, set, max(n, space.Total/100), early, func() bool { return true })
	}
	if released.Files == 0 && (!o.followsWaiters || !r.releaseBehind(ctx, set)) {
		return false
	}
	r.freed.Add(1)
	return true
}

// releaseBehind releases a file that applications are still reading, and reports whether there was
// one. So a single file can be larger than the free space.
//
// A write that arrives meanwhile can make the release wait. After the time limit the recall fails,
// and so frees the writer.
func (r *Recaller) releaseBehind(ctx context.Context, set *destination.Set) bool {
	v := r.env.Volume
	inos, _ := v.Waiting()
	for ino := range r.releaser.staging.Range {
		inos = append(inos, ino.(format.Ino))
	}
	for f, err := range r.inodes.Each(inos, inode.Brief) {
		if err != nil || f.Online < minBehind {
			continue
		}
		if needsAll, err := v.HasWaitingWriter(f.Ino); err != nil || needsAll {
			continue
		}
		p := r.releaser.newPass(set.Hasty())
		if p.check(ctx, []*inode.File{f})[0] != nil { // it may have to read a large copy, without a time limit
			continue
		}
		result := make(chan error, 1)
		go func() { result <- p.freeChecked(ctx, r.inodes, f) }()
		select {
		case err := <-result:
			if err == nil {
				return v.Commit() == nil
			}
		case <-time.After(behindLimit):
			return false
		}
	}
	return false
}
