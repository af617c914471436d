// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

const (
	// idleWait is how long an agent waits to be woken before it lists the waiters all the same.
	idleWait = time.Second
	// manyWaiters is from how many inodes on a list is too expensive to make for each new waiter.
	manyWaiters = 256
)

// ServeWaiters recalls what programs of this mount wait for, until ctx or the mount ends.
func (r *Recaller) ServeWaiters(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for seen := uint32(0); ctx.Err() == nil; {
		inos, err := r.env.Volume.Waiting()
		if abandoned := r.orders.takeAbandoned(inos); len(abandoned) > 0 {
			wg.Go(func() { r.queueOrdered(abandoned) })
		}
		limit := idleWait
		if len(inos) > 0 { // a recall may leave its waiters behind
			limit = waiterPoll
		}
		isCrowded := len(inos) >= manyWaiters
		// The list also has the files whose recalls are running already.
		inos = slices.DeleteFunc(inos, func(ino format.Ino) bool {
			_, was := r.active.LoadOrStore(ino, nil)
			return was
		})
		if len(inos) > 0 {
			wg.Go(func() { r.serveNew(ctx, &wg, inos) })
		}
		if isCrowded {
			syncs.Sleep(ctx, waiterPoll)
		}
		if err == nil {
			seen, err = r.env.Volume.AwaitWaiters(ctx, seen, limit)
		}
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("%s does not answer: %w", r.env.Volume.Dir(), err)
		}
	}
	return nil
}

// serveNew starts a recall for each user and object.
func (r *Recaller) serveNew(ctx context.Context, wg *sync.WaitGroup, inos []format.Ino) {
	byUser := make(map[waiter][]*inode.File)
	for _, ino := range inos {
		f := r.examineWaited(ino)
		var bad container.Map
		if f != nil && f.Online > 0 {
			bad = r.badRanges(ino)
		}
		switch {
		case len(bad) > 0:
			wg.Go(func() { r.serveDamaged(ctx, wg, f, bad) })
		case f == nil || f.Offline == 0:
			r.active.Delete(ino)
		case !r.dir.Policy().Recall.OnAccess:
			r.failWaiters(ino, unix.ENODATA)
			r.active.Delete(ino)
		default:
			user := r.waiterOf(f)
			byUser[user] = append(byUser[user], f)
		}
	}
	for user, files := range byUser {
		for at, group := range r.byObject(files) {
			wg.Go(func() { r.serve(user.in(ctx), wg, user, at, group) })
		}
	}
}

// waiter is the user of an application that waits for a file.
type waiter struct {
	uid     uint32
	isKnown bool
	// turn says whose turn the recall is. A process of root, such as a file server, usually works
	// for the owner.
	turn uint32
}

func (r *Recaller) waiterOf(f *inode.File) waiter {
	uid, err := r.env.Volume.WaitingUser(f.Ino)
	if err != nil {
		return waiter{turn: f.UID}
	}
	return waiter{uid, true, cmp.Or(uid, f.UID)}
}

// in returns the context for the recalls of a waiter, and for the prefetches that follow.
func (w waiter) in(ctx context.Context) context.Context {
	return activity.WithCause(ctx, activity.Cause{Name: accessCause, User: w.user()})
}

// user returns nil if the user is not known.
func (w waiter) user() *uint32 {
	if !w.isKnown {
		return nil
	}
	return &w.uid
}

// serve recalls files of one object when it is the user's turn at the destination.
func (r *Recaller) serve(ctx context.Context, wg *sync.WaitGroup, by waiter, at destination.Place,
	files []*inode.File) {
	user := by.turn
	defer r.neighbours.giveWay(at, files)()
	from, release := r.takeTurn(ctx, user, at.Destination, files)
	defer release()
	o := options{kind: forWaiters, pace: unpaced}
	if from != at.Destination {
		o.prefers = from
	}
	if s := r.sequenceOf(user, at, files[0]); s != nil {
		if len(files) == 1 {
			o.kind = forReader
		}
		done := make(chan struct{})
		defer close(done)
		wg.Go(func() { s.recall(ctx, done) })
	}
	wasOrdered := r.orders.suspend(files)
	r.recallAll(ctx, files, o, func(rc *recall) {
		r.orders.note(rc, order{at, by}, wasOrdered[rc.Ino])
		// While the file counts as active, its waiters start no new recall. That is the backoff.
		r.fetches.afterPause(ctx, wg, rc, func() { r.active.Delete(rc.Ino) })
		// Neighbours are recalled only after a whole copy was read.
		if rc.used == nil {
			return
		}
		if o := r.neighbours.miss(user, rc); o != nil {
			wg.Go(func() { r.recallNeighbours(ctx, o) })
		}
	})
}

// serveDamaged is serve for the bad chunks of a file.
func (r *Recaller) serveDamaged(ctx context.Context, wg *sync.WaitGroup, f *inode.File, bad container.Map) {
	d := &damage{suspects: bad}
	defer r.publish(d)
	user := r.waiterOf(f)
	ctx = user.in(ctx)
	best := BestPlace(r.inodes, f).Destination
	from, release := r.takeTurn(ctx, user.turn, best, []*inode.File{f})
	defer release()
	o := options{kind: forWaiters, pace: unpaced, damage: d}
	if from != best {
		o.prefers = from
	}
	r.recallAll(ctx, []*inode.File{f}, o, func(rc *recall) {
		r.fetches.afterPause(ctx, wg, rc, func() { r.active.Delete(rc.Ino) })
	})
}

// examineWaited returns a file that programs wait for. If it cannot be read, they get an error.
func (r *Recaller) examineWaited(ino format.Ino) *inode.File {
	f, err := r.inodes.Examine(ino, inode.Brief)
	// A program can wait for a file that has no name any more.
	if f == nil {
		f, err = r.inodes.Nameless(ino)
	}
	if err != nil {
		r.env.Rare.Error("waiter",
			"cannot read an inode that a program waits for: it gets EIO; see the log of the mount",
			"ino", ino, "err", err)
		r.failWaiters(ino, unix.EIO)
		return nil
	}
	return f
}

// failWaiters needs no result: programs that still wait are listed again.
func (r *Recaller) failWaiters(ino format.Ino, errno syscall.Errno) {
	_ = r.env.Volume.FailWaiters(ino, errno)
}
