// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"scoutfs/archive/destination"
	"scoutfs/archive/destination/ownership"
	"scoutfs/archive/policy"
)

// askQuickly asks for the verdicts on some destinations at once, and notes their doubts.
func (a *Archive) askQuickly(ctx context.Context, names []string, q destination.Question) map[string]ownership.Verdict {
	type answer struct {
		name string
		ownership.Verdict
	}
	ctx, cancel := context.WithTimeout(ctx, quickProbe)
	defer cancel()
	answers := make(chan answer, len(names))
	all := make(map[string]ownership.Verdict)
	for _, name := range names {
		all[name] = ownership.Judge(ownership.Facts{Failure: fmt.Errorf("that takes more than %v", quickProbe)})
		go func() {
			_, v := a.Destinations.Ask(ctx, name, q)
			answers <- answer{name, v}
		}()
	}
	for range names {
		select {
		case got := <-answers:
			all[got.name] = got.Verdict
		case <-ctx.Done(): // a call to a file server may never return
		}
	}
	for name, v := range all {
		a.noteDoubt(name, v.Doubt())
	}
	return all
}

// noteDoubt records whether an inquiry has had a result.
func (a *Archive) noteDoubt(name string, doubt error) {
	if doubt != nil {
		doubt = fmt.Errorf("%w: %w", destination.ErrUnaudited, doubt)
	}
	a.Destinations.Get(name).Audits.Note(doubt)
}

// directoriesOf returns the destinations that a survey may look at itself, free of charge.
func directoriesOf(p *policy.Policy) []string {
	isBucket := func(name string) bool { return !destination.IsDirectory(p.Destinations[name]) }
	return slices.DeleteFunc(p.Names(), isBucket)
}

// auditor keeps the [ownership.Divergence] of a destination true while nothing is written there.
type auditor struct {
	*agent
	last ownership.Divergence
	next time.Time

	wasRestoring bool // a trial restore notes no divergence, so only this shows its take-over
}

func (u *auditor) auditIfDue(ctx context.Context, name string) error {
	now, err := u.Destinations.Divergence(name)
	if err != nil {
		return err
	}
	isRestoring, err := u.Dir.IsRestoring()
	if err != nil {
		return err
	}
	// After a take-over by another process, the copies must not wait for the end of their pause.
	d := u.Destinations.Get(name)
	isRefused := errors.Is(d.Writes.Err(), ownership.ErrDiverged)
	hadFailed := d.Audits.Err() != nil
	isSame := now == u.last && isRestoring == u.wasRestoring
	isDue := !time.Now().Before(u.next) && (u.isCoordinator.Load() || isRefused)
	if isSame && !hadFailed && !isDue {
		return nil
	}
	_, v := u.Destinations.Ask(ctx, name, destination.Question{})
	u.last = now
	u.next = time.Now().Add(destination.AuditPause)
	u.wasRestoring = isRestoring
	u.noteDoubt(name, v.Doubt())
	switch isOwn := v.State == ownership.Own; {
	case isOwn && isRefused:
		d.Writes.Note(nil)
		return u.Worker.Announce()
	case isOwn && hadFailed:
		return u.Worker.Announce()
	case v.Doubt() == nil && now.Exists():
		return v.Refusal
	}
	return nil // the next heartbeat has the failure
}

// diverged reports the destinations whose history has left that of the volume.
func (s *survey) diverged(ctx context.Context) error {
	p := s.Dir.Policy()
	var found map[string]ownership.Verdict
	if s.Queue.Coordinator() == "" { // nothing else may have looked since a rollback
		found = s.askQuickly(ctx, directoriesOf(p), destination.Question{IsDry: true})
	}
	for _, name := range p.Names() {
		d, err := s.Destinations.Divergence(name)
		if err != nil {
			return err
		}
		if d = cmp.Or(d, found[name].Divergence); d.Exists() {
			s.about(name, "archive_diverged",
				"destination "+name+" has a history that this volume does not know, so it gets "+
					"no copies, and a restore would give other files: if this is the volume to keep, run 'scoutfs "+
					"archive init --take-over MOUNT'", "it %v", d)
		}
	}
	return nil
}
