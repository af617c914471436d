// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/policy"
)

// quickly calls fn for some destinations at once. It returns the results that come in time, and an
// error for each other destination.
func quickly[T any](
	ctx context.Context, names []string, fn func(context.Context, string) (T, error),
) (map[string]T, map[string]error) {
	type result struct {
		name  string
		value T
		err   error
	}
	ctx, cancel := context.WithTimeout(ctx, quickProbe)
	defer cancel()
	results, values, errs := make(chan result, len(names)), make(map[string]T), make(map[string]error)
	for _, name := range names {
		errs[name] = fmt.Errorf("that takes more than %v", quickProbe)
		go func() {
			value, err := fn(ctx, name)
			results <- result{name, value, err}
		}()
	}
	for range names {
		select {
		case r := <-results:
			errs[r.name] = r.err
			if r.err == nil {
				values[r.name] = r.value
			}
		case <-ctx.Done(): // a call to a file server may never return
		}
	}
	return values, errs
}

// unaudited begins the error of an audit that has no result. Workers publish only texts.
const unaudited = "cannot compare it with the volume"

// noteAudit records whether an audit has had a result.
func (a *Archive) noteAudit(name string, err error) {
	if !errors.Is(err, destination.ErrNoOwner) {
		err = env.Ignore(err, destination.ErrDiverged)
	}
	a.destinations.Get(name).Audits.Note(env.Wrap(err, unaudited))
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

	wasRestoring bool // a trial restore notes no divergence, so only this shows its take-over
}

func (u *auditor) auditIfDue(ctx context.Context, name string) error {
	now, err := u.destinations.Divergence(name)
	if err != nil {
		return err
	}
	isRestoring, err := u.dir.IsRestoring()
	if err != nil {
		return err
	}
	// After a take-over by another process, the copies must not wait for the end of their pause.
	d := u.destinations.Get(name)
	isRefused := errors.Is(d.Writes.Err(), destination.ErrDiverged)
	hadFailed := d.Audits.Err() != nil
	isSame := now == u.last && isRestoring == u.wasRestoring
	if isSame && !hadFailed && (time.Now().Before(u.next) || !u.leads.Load() && !isRefused) {
		return nil
	}
	_, err = u.destinations.Own(ctx, name)
	u.last, u.next = now, time.Now().Add(destination.AuditPause)
	u.wasRestoring = isRestoring
	u.noteAudit(name, err)
	if err == nil && isRefused {
		d.Writes.Note(nil)
	}
	if err == nil && (isRefused || hadFailed) {
		return u.worker.Announce()
	}
	if errors.Is(err, destination.ErrDiverged) && now != (destination.Divergence{}) {
		return err
	}
	return nil // the next heartbeat has the failure
}

// diverged reports the destinations whose history has left that of the volume.
func (s *survey) diverged(ctx context.Context) error {
	p := s.dir.Policy()
	var found map[string]destination.Divergence
	if s.queue.Coordinator() == "" { // nothing else may have looked since a rollback
		var errs map[string]error
		found, errs = quickly(ctx, directoriesOf(p), s.destinations.Inspect)
		for name, err := range errs {
			s.noteAudit(name, err)
		}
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
