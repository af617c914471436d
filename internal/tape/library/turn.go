// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/scsi"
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
}

// Turn is the sole use of a cartridge and a drive.
type Turn struct {
	*cartridge.Tape
	request Request
	library *Library
	drive   *drive
	granted chan struct{}
	start   time.Time
}

// Use waits for a turn, mounts the cartridge and calls fn. An error of fn counts against the drive,
// unless it is a fault of the cartridge or a [cartridge.LocalError].
func (l *Library) Use(ctx context.Context, r Request, fn func(*Turn) error) error {
	return l.withTurn(ctx, r, func(t *Turn) error {
		if err := t.mount(ctx); err != nil {
			return err
		}
		t.start = time.Now()
		err := fn(t)
		if t.drive.tape != nil {
			l.noteLabel(t.drive, t.Label.Name)
		}
		t.askAboutCleaning()
		return err
	})
}

func (l *Library) withTurn(ctx context.Context, r Request, fn func(*Turn) error) error {
	t := &Turn{request: r, library: l, granted: make(chan struct{})}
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
			if err != nil && r.Cartridge != "" {
				return fmt.Errorf("cartridge %s: %w", r.Cartridge, err)
			}
			return err
		case <-time.After(10 * time.Second): // a drive may have rested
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
		d := l.driveFor(t.request)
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

// driveFor returns the drive that has or gets the cartridge, or otherwise the one that was idle
// longest. So a cartridge that has failed in one drive goes to another.
func (l *Library) driveFor(r Request) (best *drive) {
	for _, d := range l.drives {
		if d.turn != nil && d.turn.request.Cartridge == r.Cartridge {
			return d
		}
	}
	for _, d := range l.drives {
		if d.Cartridge == r.Cartridge {
			return d
		}
		if d.isFree() && cmp.Or(r.Drive, d.Serial) == d.Serial && (best == nil || d.freeAt.Before(best.freeAt)) {
			best = d
		}
	}
	return best
}

// Drive returns the serial number of the drive.
func (t *Turn) Drive() string { return t.drive.Serial }

// IsOver reports whether the caller should let others have the drive.
func (t *Turn) IsOver() bool {
	t.library.mu.Lock()
	defer t.library.mu.Unlock()
	return len(t.library.waiting) > 0 && time.Since(t.start) >= turnTime
}

// Linger waits for more work, for about as long as it would take to get the cartridge back.
func (t *Turn) Linger(ctx context.Context, more <-chan struct{}) bool {
	select {
	case <-more:
		return true
	case <-time.After(min(3*t.drive.loadTime, 90*time.Second)):
	case <-ctx.Done():
	}
	return false
}

func (t *Turn) askAboutCleaning() {
	isDirty, err := t.drive.unit.NeedsCleaning()
	if err != nil { // it may have been the only report of a reset
		t.drive.tape = nil
		return
	}
	t.library.mu.Lock()
	defer t.library.mu.Unlock()
	t.drive.NeedsCleaning = isDirty
}

// judge notes the result of a turn. A drive that fails with one cartridge after the other rests for
// ever longer, even if it blames them.
func (t *Turn) judge(ctx context.Context, err error) {
	l, d := t.library, t.drive
	isOfTape := err != nil && !cartridge.IsLocal(err)
	hasFailed := isOfTape && ctx.Err() == nil
	if hasFailed && !l.IsManual() {
		_ = t.Unload() // if it fails, the next turn finds the cartridge in this drive
	}
	if hasFailed {
		d.close()
	} else if isOfTape { // the task was stopped
		d.tape = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	d.freeAt = time.Now()
	if err == nil || l.IsManual() && errors.Is(err, ErrAbsent) {
		d.failedOn = nil
		d.Fault = ""
	}
	// A bad drive can cause errors of the medium, so those count against the drive too. Other
	// faults of a cartridge do not.
	isMedium := scsi.HasKey(err, scsi.MediumError) || errors.Is(err, cartridge.ErrDamaged)
	if !hasFailed || cartridge.IsFault(err) && !isMedium {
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
