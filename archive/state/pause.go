// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	pauseNote = "pause"
	// AllDestinations is the key of a pause of everything. It is no valid name.
	AllDestinations = "*"
)

// Pauses has the end of each pause, keyed by destination. The zero time is no end.
type Pauses map[string]time.Time

// pausing is the part of [Dir] that stops work for a pause.
type pausing struct {
	mu      sync.Mutex
	pauses  Pauses // those in force for this process; guarded by mu
	running map[*pausable]bool
}

type pausable struct {
	destinations []string
	stop         context.CancelCauseFunc
}

var errPaused = fmt.Errorf("the archive is paused: %w", context.Canceled)

// ReadPauses returns the stored pauses, and those that the timetables have now on this host.
func (d *Dir) ReadPauses() (Pauses, error) {
	pauses, err := d.StoredPauses()
	p := d.Policy()
	if p == nil {
		return pauses, err
	}
	for name := range p.Destinations {
		if !p.HasTimetable(name) {
			continue
		}
		end := p.PausedUntil(name, d.env.Now().Local())
		if stored, ok := pauses[name]; end.After(stored) && !(ok && stored.IsZero()) {
			pauses[name] = end
		}
	}
	return pauses, err
}

// StoredPauses returns the pauses that commands have stored, and that have not ended.
func (d *Dir) StoredPauses() (Pauses, error) {
	pauses := Pauses{}
	err := d.Note(pauseNote, &pauses)
	maps.DeleteFunc(pauses, func(name string, end time.Time) bool {
		isKnown := name == AllDestinations || d.Policy().Destinations[name] != ""
		return !isKnown || !end.IsZero() && d.env.Since(end) >= 0
	})
	return pauses, err
}

// WritePauses stores and commits the pauses.
func (d *Dir) WritePauses(pauses Pauses) error {
	if err := d.SetNote(pauseNote, pauses); err != nil {
		return err
	}
	return d.env.Volume.Commit()
}

// ObeyPauses puts the pauses in force for this process, and stops the work that they cover.
// A command that an administrator gives does not call it.
func (d *Dir) ObeyPauses() error {
	pauses, err := d.ReadPauses()
	if err != nil {
		return err
	}
	p := &d.pausing
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pauses = pauses
	for work := range p.running {
		if pauses.cover(work.destinations) {
			work.stop(errPaused)
		}
	}
	return nil
}

// EndFor returns the end of the last pause that covers a destination.
func (p Pauses) EndFor(destination string) (end time.Time, isPaused bool) {
	own, hasOwn := p[destination]
	all, hasAll := p[AllDestinations]
	if hasOwn && (!hasAll || own.IsZero() || !all.IsZero() && own.After(all)) {
		return own, true
	}
	return all, hasAll
}

func (p Pauses) cover(destinations []string) bool {
	for name := range p {
		if name == AllDestinations || slices.Contains(destinations, name) {
			return true
		}
	}
	return false
}

// IsPaused reports whether a pause that is in force for this process covers a destination.
func (d *Dir) IsPaused(destination string) bool {
	d.pausing.mu.Lock()
	defer d.pausing.mu.Unlock()
	return d.pausing.pauses.cover([]string{destination})
}

// UnlessPaused does work that needs some destinations. A pause of any of them, or of everything,
// skips the work or cancels its context, and neither is an error.
func (d *Dir) UnlessPaused(ctx context.Context, destinations []string, work func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	entry := &pausable{destinations, stop}
	if !d.pausing.enter(entry) {
		return nil
	}
	defer d.pausing.leave(entry)
	err := work(ctx)
	if context.Cause(ctx) == errPaused {
		return nil
	}
	return err
}

func (p *pausing) enter(work *pausable) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pauses.cover(work.destinations) {
		return false
	}
	if p.running == nil {
		p.running = make(map[*pausable]bool)
	}
	p.running[work] = true
	return true
}

func (p *pausing) leave(work *pausable) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.running, work)
}
