// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/scsi"
)

// turnTime is how long a turn lasts while others wait. A change of cartridges takes about three
// minutes.
const turnTime = 20 * time.Minute

// restAfter is with how many cartridges in a row a drive may fail before it rests.
const restAfter = 3

// Request asks for a cartridge in a drive.
type Request struct {
	Cartridge string // the barcode; without a changer, "" is whatever the drive has
	Task      string // the purpose, which the status shows
	Drive     string // "" is any
	IsOnce    bool   // no other drive tries again after a failure
	IsSpare   bool   // the turn is over as soon as another task waits
}

// Turn is the sole use of a cartridge and a drive.
type Turn struct {
	*cartridge.Tape
	// IsRetry says that the cartridge has just had a medium error, in another drive if there is
	// one. A further error is thus that of the cartridge.
	IsRetry bool

	request Request
	avoids  []*drive // the drives in which this request has failed
	library *Library
	drive   *drive
	granted chan struct{}
	start   time.Time

	isDirty   bool        // the drive has asked for cleaning during this turn
	hasSoiled bool        // this cartridge counts as the cause of that
	alerts    scsi.Alerts // the flags about the cartridge
}

// Use waits for a turn, mounts the cartridge and calls fn. An error of fn counts against the drive,
// unless it is a fault of the cartridge or a [cartridge.LocalError].
//
// fn must be able to go on after its own failure. It is called again if the drive was not ready,
// and in another drive if the first was dirty, was of another generation, or has had a medium
// error.
func (l *Library) Use(ctx context.Context, r Request, fn func(*Turn) error) error {
	var failed []*drive
	for isRetry := false; ; {
		t := &Turn{request: r, avoids: failed, IsRetry: isRetry}
		err := l.withTurn(ctx, t, func(t *Turn) error {
			return l.await(ctx, &t.drive.Device, func() error { return t.work(ctx, fn) })
		})
		failed = append(failed, t.drive)
		switch {
		case r.IsOnce || ctx.Err() != nil || t.drive == nil:
			return err
		case scsi.IsIncompatible(err):
			if !l.refuse(t) || len(failed) > 2*len(l.drives) {
				return fmt.Errorf("%w: no drive can use this kind of cartridge", err)
			}
		case errors.Is(err, ErrDirty) && len(failed) <= max(len(l.drives), maxSoiled):
		case cartridge.IsUnreadable(err) && !isRetry:
			isRetry = true
		default:
			return err
		}
		l.opts.Log.Warn("a cartridge is tried again, in another drive if there is one", "drive", t.Drive(), "err", err)
	}
}

func (t *Turn) work(ctx context.Context, fn func(*Turn) error) error {
	l, d := t.library, t.drive
	if err := t.mount(ctx); err != nil {
		return err
	}
	t.start = time.Now()
	err := fn(t)
	if d.tape != nil {
		l.noteLabel(d, t.Label.Name)
	}
	_ = t.inspect() // the next turn meets a failure that lasts
	if scsi.IsBusy(err) {
		d.tape = nil
	}
	return err
}

// refuse keeps the cartridge of a turn from its drive, and reports whether another drive is left.
// If none is, all get a new chance: a drive may read what it cannot write.
func (l *Library) refuse(t *Turn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused[pairing{t.drive, t.request.Cartridge}] = true
	if slices.ContainsFunc(l.drives, t.suits) {
		return true
	}
	maps.DeleteFunc(l.refused, func(p pairing, _ bool) bool { return p.barcode == t.request.Cartridge })
	return false
}

// prepare makes sure that the barcode is known as the library reports it, and that a drive suits.
func (t *Turn) prepare(ctx context.Context) error {
	l := t.library
	if !l.IsManual() && l.Places() == nil {
		if err := l.Inventory(ctx); err != nil {
			return err
		}
	}
	t.request.Cartridge = l.Find(t.request.Cartridge)
	if err := l.findBays(ctx, t.request.Cartridge); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.ContainsFunc(l.drives, t.suits) {
		return cartridge.Local(errNoBay)
	}
	return nil
}

func (l *Library) withTurn(ctx context.Context, t *Turn, fn func(*Turn) error) (err error) {
	t.library = l
	t.granted = make(chan struct{})
	defer func() {
		if err != nil && t.request.Cartridge != "" {
			err = fmt.Errorf("cartridge %s: %w", t.request.Cartridge, err)
		}
	}()
	if err := t.prepare(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	l.waiting = append(l.waiting, t)
	l.mu.Unlock()
	defer t.leave()
	for ctx.Err() == nil {
		l.grant()
		select {
		case <-t.granted:
			err := fn(t)
			t.judge(ctx, err)
			return err
		case <-time.After(5 * time.Second): // a drive may have rested
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (t *Turn) leave() {
	l := t.library
	l.mu.Lock()
	l.waiting = slices.DeleteFunc(l.waiting, func(other *Turn) bool { return other == t })
	if t.drive != nil {
		t.drive.turn = nil
		t.drive.Task = ""
	}
	l.mu.Unlock()
	l.grant()
}

// grant gives free drives to the waiting turns, in the order of their requests.
func (l *Library) grant() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting = slices.DeleteFunc(l.waiting, func(t *Turn) bool {
		d := l.driveFor(t)
		if d == nil || !d.isFree() {
			return false
		}
		t.drive = d
		d.turn = t
		d.Task = t.request.Task
		close(t.granted)
		return true
	})
}

func (d *drive) isFree() bool { return d.turn == nil && !d.freeAt.After(time.Now()) }

// suits reports whether a drive may get the cartridge. The caller holds Library.mu.
func (t *Turn) suits(d *drive) bool {
	if t.request.Drive != "" {
		return d.hasBay && d.Serial == t.request.Drive
	}
	return d.hasBay && !t.library.refused[pairing{d, t.request.Cartridge}]
}

// driveFor returns the drive that has or gets the cartridge. Otherwise it returns the one that was
// idle longest, and a clean one before a dirty one. After a failure it waits for another drive, if
// there is a sound one.
func (l *Library) driveFor(t *Turn) (best *drive) {
	hasOther := false
	for _, d := range l.drives {
		if d.turn != nil && d.turn.request.Cartridge == t.request.Cartridge {
			return d
		}
		isSound := d.Fault == "" && d.Waiting == "" && !d.NeedsCleaning
		hasOther = hasOther || isSound && t.suits(d) && !slices.Contains(t.avoids, d)
	}
	for _, d := range l.drives {
		switch {
		case d.Cartridge == t.request.Cartridge:
			return d
		case !d.isFree() || !t.suits(d) || hasOther && slices.Contains(t.avoids, d):
		case best == nil || best.NeedsCleaning && !d.NeedsCleaning,
			best.NeedsCleaning == d.NeedsCleaning && d.freeAt.Before(best.freeAt):
			best = d
		}
	}
	return best
}

// Drive returns the serial number of the drive.
func (t *Turn) Drive() string { return t.drive.Serial }

// Barcode returns what the library reads on the cartridge.
func (t *Turn) Barcode() string { return t.request.Cartridge }

// IsOver reports whether the caller should return, since others wait or the drive needs care.
func (t *Turn) IsOver() bool {
	wasDirty := t.isDirty
	if time.Since(t.drive.logsAt) >= inspectTime && (t.inspect() != nil || t.isDirty != wasDirty) {
		return true
	}
	t.library.mu.Lock()
	defer t.library.mu.Unlock()
	return len(t.library.waiting) > 0 && (t.request.IsSpare || time.Since(t.start) >= turnTime)
}

// Linger waits for more work, for about as long as it would take to get the cartridge back.
func (t *Turn) Linger(ctx context.Context, more <-chan struct{}) bool {
	select {
	case <-more:
		return true
	case <-time.After(t.drive.changeTime()):
	case <-ctx.Done():
	}
	return false
}

// changeTime is about how long it takes to change the cartridge.
func (d *drive) changeTime() time.Duration { return min(3*d.loadTime, 90*time.Second) }

// IsRefusal reports whether a sound drive has refused a sound cartridge, or a write to it.
func IsRefusal(err error) bool {
	return scsi.IsIncompatible(err) || scsi.IsProtected(err) || scsi.HasKey(err, scsi.VolumeOverflow) ||
		errors.Is(err, cartridge.ErrOpenEnd)
}

// judge notes the result of a turn. A drive that fails with one cartridge after the other rests for
// ever longer, even if it blames them.
func (t *Turn) judge(ctx context.Context, err error) {
	l, d := t.library, t.drive
	isOfTape := err != nil && !cartridge.IsLocal(err)
	hasFailed := isOfTape && ctx.Err() == nil
	// A library cleans a drive when it is emptied, so a dirty one then stays empty for a while.
	needsCleaning := t.isDirty && ctx.Err() == nil && !l.IsManual()
	if hasFailed && !l.IsManual() || needsCleaning {
		_ = t.Unload(ctx) // if it fails, the next turn finds the cartridge in this drive
	}
	if hasFailed {
		d.close()
	} else if isOfTape { // the task was stopped
		d.tape = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	d.freeAt = time.Now()
	if needsCleaning {
		d.freeAt = d.freeAt.Add(d.changeTime())
	}
	if err == nil && !t.isDirty {
		delete(l.soiled, t.request.Cartridge)
	}
	if err == nil || l.IsManual() && errors.Is(err, ErrAbsent) {
		d.failedOn = nil
		d.Fault = ""
	}
	// A bad drive can cause errors of the medium, so those count against the drive too. Other
	// faults of a cartridge do not.
	isMedium := cartridge.IsUnreadable(err)
	if !hasFailed || cartridge.IsFault(err) && !isMedium || IsRefusal(err) {
		return
	}
	if !slices.Contains(d.failedOn, t.request.Cartridge) {
		d.failedOn = append(d.failedOn, t.request.Cartridge)
	}
	if len(d.failedOn) >= restAfter {
		d.freeAt = d.freeAt.Add(time.Minute << min(len(d.failedOn)-restAfter, 6))
	}
	if len(d.failedOn) >= restAfter || !isMedium {
		d.Errors++
		d.Fault = err.Error()
	}
}
