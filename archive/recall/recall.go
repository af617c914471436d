// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package recall moves data between online and offline. It stages files for waiting programs and
// for requests, heals online data that is damaged, and releases files.
//
// A program that waits for offline data may hold the kernel's lock of its inode, or a lease. So on
// the way to stage a file or to fail its waiters, this package uses only those calls of
// [env.Volume] on that file which wait for no program. The exception is in room.go, and has a
// time limit.
package recall

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
	"scoutfs/base/syncs"
)

const (
	waiterPoll = 50 * time.Millisecond
	spareSlots = 8 // slots beyond the streams, each for an owner of files that has no other
)

// Recaller stages files for one worker.
type Recaller struct {
	env          *env.Env
	dir          *state.Dir
	worker       *state.Worker
	destinations *destination.Set
	inodes       *inode.Table
	releaser     *Releaser
	quota        *quotaLedger
	room         *spaceLedger
	neighbours   *neighbours
	sequences    sequences
	fetches      *fetches
	orders       orders
	spots        spots

	ordering env.Lock     // is held while a job of orderedGroup is queued
	keeping  env.Lock     // is held while a healing keeps bytes
	freeing  env.Lock     // is held while a recall releases files
	freed    atomic.Int64 // how often that has succeeded

	mu    sync.Mutex
	slots map[slotsKey]*syncs.FairSlots // guarded by mu

	active  sync.Map // inodes that are recalled for waiters
	guessed sync.Map // inodes that a prefetch has claimed
	queued  sync.Map // inodes that have got a job in restGroup lately
}

// New returns the recaller of a worker.
func New(e *env.Env, dir *state.Dir, w *state.Worker, destinations *destination.Set, inodes *inode.Table) *Recaller {
	return &Recaller{
		env: e, dir: dir, worker: w, destinations: destinations, inodes: inodes,
		releaser: NewReleaser(e, dir, destinations, inodes), quota: newQuotaLedger(e),
		room: newSpaceLedger(e), neighbours: newNeighbours(), slots: make(map[slotsKey]*syncs.FairSlots),
		fetches: newFetches(), freeing: env.NewLock(1), keeping: env.NewLock(1), ordering: env.NewLock(1),
	}
}

// outcome is how a recall has ended.
type outcome int

const (
	staged      outcome = iota
	failed              // waiting programs get the error
	changed             // the file or its copies have changed, or another worker stages it
	unreachable         // no destination with a good copy answers
	cold                // the store fetches the object
)

// pause returns when the next attempt is due, and 0 if there is none.
func (o outcome) pause() time.Duration {
	return [...]time.Duration{changed: waiterPoll, unreachable: 5 * time.Second, cold: time.Minute}[o]
}

// copyToTry is a copy or an origin from which a recall may get the data.
type copyToTry struct {
	*container.Copy
	isPatient bool // it has been given up once for the sake of another copy
}

// recall is a released file on its way back.
type recall struct {
	*inode.File
	untried []copyToTry // the best copy comes first
	outcome outcome
	err     error
	lost    map[*container.Copy]error
	cold    []coldCopy      // in the order in which they were tried
	used    *container.Copy // nil unless all of it was compared
	last    attempt
	// unreadable is what none of the tried copies can give. If it is nil, that is the whole file.
	unreadable container.Map

	damage *damage // nil unless the recall heals online data

	isUnasked  bool // no application has asked for it, so its recall is no use of it
	isReported bool // the audit log has counted the file
}

// BestPlace returns the object that a recall tries first, which is zero if there is none.
func BestPlace(inodes *inode.Table, f *inode.File) (at destination.Place) {
	if list := inodes.CopiesToTry(f); len(list) > 0 {
		at = destination.PlaceOf(list[0])
	}
	return at
}

// byObject groups the released files by the object of their best copy.
func (r *Recaller) byObject(files []*inode.File) map[destination.Place][]*inode.File {
	groups := make(map[destination.Place][]*inode.File)
	for _, f := range files {
		if at := BestPlace(r.inodes, f); f.Offline > 0 {
			groups[at] = append(groups[at], f)
		}
	}
	return groups
}

// slotsKey is a destination, and how many of its objects the policy lets be recalled at once.
type slotsKey struct {
	destination string
	width       int
}

// slotsOf returns the slots of the recalls from a destination that applications wait for.
func (r *Recaller) slotsOf(name string) *syncs.FairSlots {
	key := slotsKey{name, r.destinations.Recalls(name)}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.slots[key] == nil {
		r.slots[key] = syncs.NewFairSlots(key.width, spareSlots)
	}
	return r.slots[key]
}

// recallAll stages files in the order of their objects, then those whose copy failed from their
// next one. It calls done for each file that needs no further try.
func (r *Recaller) recallAll(ctx context.Context, files []*inode.File, o options, done func(*recall)) {
	var list []*recall
	for _, f := range files {
		rc := &recall{File: f, outcome: failed, err: inode.ErrNoCopy, lost: make(map[*container.Copy]error)}
		rc.isUnasked = o.purpose == unasked
		copies := r.inodes.CopiesToTry(f)
		if o.damage != nil {
			rc.damage = o.damage
			rc.err = ErrNoGoodCopy
			copies = r.inodes.Healing(f).Copies
		}
		for _, c := range copies {
			if c.Destination == o.prefers && !c.Damaged {
				rc.untried = slices.Insert(rc.untried, 0, copyToTry{Copy: c})
			} else if !o.staysInObject || destination.PlaceOf(c) == o.object {
				rc.untried = append(rc.untried, copyToTry{Copy: c})
			}
		}
		if len(rc.untried) > 0 {
			list = append(list, rc)
			continue
		}
		r.finish(rc)
		done(rc)
	}
	for len(list) > 0 {
		list = r.tryFirst(ctx, list, o, done)
		if o.staysInObject {
			return
		}
		o.batchesSmall = false // only a file that is staged alone can make room or report its failure
	}
}

// isHasty reports whether the first untried copy should be given up soon, since there is another
// good one.
func (rc *recall) isHasty() bool {
	first := rc.untried[0]
	return !first.isPatient && slices.ContainsFunc(rc.untried,
		func(c copyToTry) bool { return c.Destination != first.Destination && !c.Damaged })
}

// tried records the outcome for the first untried copy. It leaves no untried copies if another one
// would not help.
func (rc *recall) tried(err error) {
	first, wasHasty := rc.untried[0], rc.isHasty()
	rc.untried = rc.untried[1:]
	_, isFetch := errors.AsType[*destination.FetchError](err)
	if !isFetch {
		rc.cold = nil
	} else if errors.Is(err, objects.ErrCold) {
		arrival, _ := errors.AsType[*objects.Arrival](err)
		rc.cold = append(rc.cold, coldCopy{first.Copy, arrival})
	}
	switch {
	case err == nil && rc.last.isPartial:
		rc.outcome, rc.err, rc.untried = staged, nil, nil
	case err == nil:
		rc.outcome, rc.err, rc.untried, rc.used = staged, nil, nil, first.Copy
	case !isFetch && errors.Is(err, unix.ESTALE):
		rc.outcome, rc.err, rc.untried = changed, err, nil
	case !isFetch: // the copy is not at fault, so no other one would help
		rc.outcome, rc.err, rc.untried, rc.unreadable = failed, err, nil, nil
	case destination.IsLost(err):
		rc.lost[first.Copy] = err
		rc.narrow()
	case first.Damaged: // a damaged copy is not worth waiting for
	case errors.Is(err, destination.ErrNoSource):
		if rc.outcome == failed {
			rc.err = fmt.Errorf("%w: %w", err, inode.ErrNoCopy)
		}
	case errors.Is(err, objects.ErrCold):
		if rc.outcome != unreachable {
			rc.outcome, rc.err = cold, err
		}
	default:
		// A destination that has only missed the short time limit gets a last try with the long
		// one.
		rc.outcome = unreachable
		rc.err = err
		if wasHasty && env.Is(err, destination.ErrStalled, objects.ErrBusy) {
			rc.untried = append(rc.untried, copyToTry{first.Copy, true})
		}
	}
}

// finish tells the file, its waiters and the log how a recall has ended.
func (r *Recaller) finish(rc *recall) {
	if rc.isUnasked && rc.outcome != staged { // the failure counts when an application needs the data
		rc.outcome = changed
	}
	if env.Is(rc.err, inode.ErrNoCopy, ErrNoGoodCopy) && r.hasNewCopy(rc.File) {
		rc.outcome = changed
	}
	if rc.outcome == failed && rc.unreadable != nil && len(rc.unreadable) == 0 { // each piece has a copy
		rc.outcome = changed
	}
	rc.mark(r.inodes)
	switch rc.outcome {
	case cold:
		r.env.Rare.Warn("cold recall", "a recall waits for its destination to fetch a cold object, and then goes on",
			"path", rc.Path(), "err", rc.err)
	case unreachable:
		r.env.Rare.Warn("recall", "a recall waits for its destination: check that this host can reach it",
			"path", rc.Path(), "err", rc.err)
	case failed:
		advice := "see 'scoutfs archive ls'"
		if errors.Is(rc.err, unix.ENOSPC) && r.env.Volume.IsMetadataFull() {
			advice = env.FullMetadata
		}
		r.env.Rare.Error("recall failed", "a recall failed, programs get an error: "+advice,
			"path", rc.Path(), "err", rc.err)
		errno, ok := errors.AsType[syscall.Errno](rc.err)
		if !ok {
			errno = unix.EIO
		}
		if rc.damage != nil && rc.unreadable == nil {
			errno, rc.unreadable = unix.EIO, rc.damage.suspects
		}
		if rc.unreadable != nil {
			r.failRanges(rc, errno)
		} else {
			r.failWaiters(rc.Ino, errno)
		}
	}
}

// mark ignores errors: the log has the outcome too, and the index brings the file to an agent.
func (rc *recall) mark(t *inode.Table) {
	f := *rc.File
	for c, why := range rc.lost {
		t.MarkDamaged(&f, c, why)
	}
	if rc.outcome == changed {
		return
	}
	if rc.damage != nil {
		// The mark keeps the file from being released, and has an agent try again.
		if rc.outcome != staged && t.MarkDiffers(&f, true) == nil && len(f.Links) > 0 {
			_ = t.Settle(&f)
		}
		return
	}
	if rc.outcome == failed {
		_ = t.RefuseRequest(&f)
	}
	if !rc.isUnasked {
		_ = t.MarkRecall(&f, rc.err)
	}
	if rc.outcome == staged {
		if rc.used != nil && (f.Trust(rc.used) != inode.Verified || f.IsUnreadable(rc.used)) {
			_ = t.MarkVerified(&f, rc.used)
		}
		if !t.Refresh(&f) {
			return
		}
		// A chunk that was staged in parts has no checksum yet.
		if f.Offline == 0 && (f.Online < f.Size || f.Size > smallFile) {
			t.FillSums(context.Background(), &f, false)
		}
	}
	if len(f.Links) > 0 {
		_ = t.Settle(&f)
	}
}

// hasNewCopy reports whether a repack or an agent has made a good copy since f was examined.
func (r *Recaller) hasNewCopy(f *inode.File) bool {
	now, err := r.inodes.Nameless(f.Ino)
	return err == nil && slices.ContainsFunc(r.inodes.CopiesToTry(now), func(c *container.Copy) bool {
		isKnown := slices.ContainsFunc(f.Copies, func(old container.Copy) bool {
			return destination.PlaceOf(&old) == destination.PlaceOf(c)
		})
		return !c.Damaged && !isKnown
	})
}
