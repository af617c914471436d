// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/policy"
)

// quickly calls fn for some destinations at once, and returns the results that come in time.
func quickly[T any](ctx context.Context, names []string, fn func(context.Context, string) (T, error)) map[string]T {
	type result struct {
		name  string
		value T
		err   error
	}
	ctx, cancel := context.WithTimeout(ctx, quickProbe)
	defer cancel()
	results, values := make(chan result, len(names)), make(map[string]T)
	for _, name := range names {
		go func() {
			value, err := fn(ctx, name)
			results <- result{name, value, err}
		}()
	}
	for range names {
		select {
		case r := <-results:
			if r.err == nil { // the probes report a destination that fails
				values[r.name] = r.value
			}
		case <-ctx.Done(): // a call to a file server may never return
		}
	}
	return values
}

// directoriesOf returns the destinations that a survey may look at itself, free of charge.
func directoriesOf(p *policy.Policy) []string {
	isBucket := func(name string) bool { return !destination.IsDirectory(p.Destinations[name]) }
	return slices.DeleteFunc(p.Names(), isBucket)
}

// auditor keeps the [destination.Divergence] of a destination true while nothing is written there.
type auditor struct {
	*agent
	last destination.Divergence
	next time.Time
}

func (u *auditor) auditIfDue(ctx context.Context, name string) error {
	now, err := u.destinations.Divergence(name)
	if err != nil {
		return err
	}
	// After a take-over by another process, the copies must not wait for the end of their pause.
	writes := &u.destinations.Get(name).Writes
	isRefused := errors.Is(writes.Err(), destination.ErrDiverged)
	if now == u.last && (time.Now().Before(u.next) || !u.leads.Load() && !isRefused) {
		return nil
	}
	_, err = u.destinations.Own(ctx, name)
	u.last, u.next = now, time.Now().Add(destination.AuditPause)
	if err == nil && isRefused {
		writes.Note(nil)
		return u.worker.Announce()
	}
	if errors.Is(err, destination.ErrDiverged) && now != (destination.Divergence{}) {
		return err
	}
	return nil // the probes report a destination that fails
}

// diverged reports the destinations whose history has left that of the volume.
func (s *survey) diverged(ctx context.Context) error {
	p := s.dir.Policy()
	var found map[string]destination.Divergence
	if s.queue.Coordinator() == "" { // nothing else may have looked since a rollback
		found = quickly(ctx, directoriesOf(p), s.destinations.Inspect)
	}
	for _, name := range p.Names() {
		d, err := s.destinations.Divergence(name)
		if err != nil {
			return err
		}
		if d = cmp.Or(d, found[name]); d != (destination.Divergence{}) {
			s.add("archive_diverged", "destination "+name+" has a history that this volume does not know, so it gets "+
				"no copies, and a restore would give other files: if this is the volume to keep, run 'scoutfs "+
				"archive init --take-over MOUNT'", "it %v", d)
		}
	}
	return nil
}
