// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

// purpose is the reason for a round, and has all that differs between rounds:
//
//   - [dueCopy] makes the copies that are due, for an agent or for `run --once`.
//   - [backupCopy] makes all missing copies, for `run --now`.
//   - [repackCopy] replaces copies that exist, for a repack.
//   - [firstCopy] gives imported files their first copies, for a [Drain].
type purpose interface {
	// plan returns what the round does with a file, and for awaitAge until when the file waits.
	plan(r *round, f *inode.File) (action, time.Time)
	// reading says how the round reads the data.
	reading() reading
	// postpone arranges another look at an inode after a time.
	postpone(r *round, until time.Time, ino format.Ino)
	// failed decides what becomes of an item that has got no copy.
	failed(r *round, it *item)
	// writeFailed is told of each object that cannot be written, by several goroutines at once.
	writeFailed(r *round, err error)
	// finish returns the result of the round. writeErr is the error of the first failed object.
	finish(r *round, writeErr error) error
}

// reading says how a round reads the data of its files.
type reading struct {
	rereads       bool // a small file that has changed since it was examined is read again at once
	isOverdue     bool // the time that copy_within allows counts as over
	prefersOrigin bool // an offline file is read from its source, even if it has a copy
	inOrder       bool // objects are written one after the other, so that a tape does not wind back
}

// planByRule returns what the rule of a file asks of the round's destination.
func (r *round) planByRule(f *inode.File, anyAge bool) (action, time.Time) {
	wanted := WantedCopies(r.dir.Policy(), f)
	i := slices.IndexFunc(wanted, func(c policy.Copy) bool { return c.To == r.to })
	if i < 0 {
		return noAction, time.Time{}
	}
	return actionFor(r.env, f, wanted[i], anyAge)
}

// dueCopy copies the files that are as old as their rules ask, and queues jobs for the others.
type dueCopy struct{}

func (dueCopy) plan(r *round, f *inode.File) (action, time.Time) { return r.planByRule(f, false) }

func (dueCopy) reading() reading { return reading{} }

func (dueCopy) postpone(r *round, until time.Time, ino format.Ino) {
	r.later.postpone(r.dir.Policy(), r.to, until, ino)
}

func (dueCopy) failed(r *round, it *item) {
	switch {
	case r.handleDataFault(it):
	case errors.Is(it.err, objects.ErrCold): // waiting for the store is no failure
		r.postpone(retryFile, it.Ino)
	default:
		r.retryLater(it)
	}
}

func (dueCopy) writeFailed(r *round, err error) {
	r.env.Fail(r.report, "cannot write an object: its files stay pending until the destination works", r.to, err)
}

func (dueCopy) finish(r *round, _ error) error { return r.later.publish(r.worker) }

// backupCopy copies files of any age, and reports each file that gets no copy.
type backupCopy struct {
	dueCopy
	try int // which try of [Copier.copyNow] this is, from 1
}

func (backupCopy) plan(r *round, f *inode.File) (action, time.Time) { return r.planByRule(f, true) }

func (p backupCopy) reading() reading { return reading{rereads: true, isOverdue: p.try > 1} }

func (backupCopy) failed(r *round, it *item) {
	if !r.handleDataFault(it) {
		r.retryLater(it)
	}
}

func (p backupCopy) finish(r *round, writeErr error) error {
	if err := p.dueCopy.finish(r, writeErr); err != nil || p.try < maxTries {
		return err
	}
	for _, it := range r.again {
		r.env.Fail(r.report, "cannot copy a file", it.Path(), cmp.Or(env.Ignore(it.err, unix.ESTALE), errBusy))
	}
	return nil
}

// repackCopy gives new copies to some files, whatever their rules say.
type repackCopy struct {
	wanted func(*inode.File) bool
	isOnce bool // no agent repeats this work, so a cold object is a failure
}

func (p repackCopy) plan(_ *round, f *inode.File) (action, time.Time) {
	if !p.wanted(f) {
		return passOver, time.Time{}
	}
	return writeData, time.Time{}
}

func (repackCopy) reading() reading { return reading{} }

// postpone queues no job, since the next repack finds the file again.
func (repackCopy) postpone(*round, time.Time, format.Ino) {}

func (p repackCopy) failed(r *round, it *item) {
	switch {
	case r.handleDataFault(it):
	case !errors.Is(it.err, objects.ErrCold):
		r.retryLater(it)
	case p.isOnce:
		r.env.Fail(r.report, "a file cannot move before the store has fetched its object", it.Path(), it.err)
	}
}

// writeFailed reports nothing. The repack gets the error from finish, and tries fewer files if the
// destination is full.
func (repackCopy) writeFailed(*round, error) {}

func (repackCopy) finish(_ *round, writeErr error) error { return writeErr }

// firstCopy is a backup of imported files that reads them from their source.
type firstCopy struct {
	backupCopy
	pass *drainPass
}

func (p firstCopy) reading() reading {
	return reading{rereads: true, prefersOrigin: true, inOrder: p.pass.last.Position != ""}
}

// postpone queues no job, since the next pass finds the file again.
func (firstCopy) postpone(*round, time.Time, format.Ino) {}

func (p firstCopy) failed(r *round, it *item) {
	if it.input == nil { // the round has not read the source for this item
		p.backupCopy.failed(r, it)
		return
	}
	p.pass.failed(it)
}

func (firstCopy) finish(*round, error) error { return nil }
