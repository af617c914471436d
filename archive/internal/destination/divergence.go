// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/internal/base/spill"
	"scoutfs/internal/base/text"
)

// ErrDiverged says that a destination has a history that this volume does not know.
var ErrDiverged = fmt.Errorf("%w", text.Explained(unix.EPERM))

// divergedNote and the name of a destination are the note with its [Divergence].
const divergedNote = "diverged."

// Divergence says why this volume must not write to a destination. It is kept in the volume, so
// that health and all processes know what one has found. The zero value says that nothing is known
// against the destination.
type Divergence struct {
	Owner container.Sum `json:"owner,omitempty"` // another volume that has taken the destination
	ID    string        `json:"id,omitempty"`    // the first stranger
	Key   string        `json:"key,omitempty"`   // the key of that stranger
}

// Divergence returns what the last audit of any process has found.
func (set *Set) Divergence(name string) (d Divergence, _ error) {
	err := set.dir.Note(divergedNote+name, &d)
	return d, err
}

// String returns what follows the name of the destination in a message.
func (d Divergence) String() string {
	if d.Key == "" {
		return fmt.Sprintf("belongs to volume %016x", uint64(d.Owner))
	}
	return "has " + d.Key + ", which this volume has not written"
}

// ErrNoOwner is the case of [ErrDiverged] that no [Divergence] records.
var ErrNoOwner = errors.New("has no record of its owner in " + OwnersPrefix)

func (set *Set) explain(s Store, d Divergence) error {
	if d == (Divergence{}) {
		return fmt.Errorf("%v %w; if it belongs to this volume, run 'scoutfs archive init --take-over %s': %w",
			s, ErrNoOwner, set.env.Volume.Dir(), ErrDiverged)
	}
	advice := "its devices were rolled back, or a copy of them is in use: if this is the volume to keep"
	if d.Key == "" {
		advice = "if that is lost"
	}
	return fmt.Errorf("%v %v; %s, run 'scoutfs archive init --take-over %s': %w", s, d, advice, set.env.Volume.Dir(),
		ErrDiverged)
}

// noteDivergence returns the error for a finding, or nil for the zero value.
func (set *Set) noteDivergence(name string, s Store, d Divergence) error {
	old, err := set.Divergence(name)
	if err == nil && old != d {
		err = set.dir.SetNote(divergedNote+name, d)
	}
	if d != (Divergence{}) {
		return set.explain(s, d) // without the note, each process finds the same
	}
	return err
}

// Conclude fails if an audit has found strangers, and tells all other processes.
func (a *Audit) Conclude(s Store) error {
	id, key := a.FirstStranger()
	if err := a.Objects.space.Err(); err != nil {
		return err
	}
	if id != "" || a.scope == Whole {
		if err := a.set.noteDivergence(a.name, s, Divergence{ID: id, Key: key}); err != nil {
			return err
		}
	}
	a.set.Get(a.name).audited.Store(new(time.Now()))
	if err := a.EnterUnannounced(); err != nil { // a volume that is full must still release files
		a.set.env.Rare.Warn("register", "cannot note objects of an earlier release: see 'scoutfs health'", "err", err)
	}
	return nil
}

// checkOwner fails unless the last record of an owner names this volume.
func (set *Set) checkOwner(name string, s Store, o Owner) error {
	generation, err := set.dir.Generation()
	if err != nil || uint64(o.Fsid) == generation {
		return err
	}
	// Nothing has diverged if the record is lost, or if a restore has not asked for the
	// destination.
	if isRestoring, _ := set.dir.IsRestoring(); isRestoring || o.Fsid == 0 {
		return set.explain(s, Divergence{Owner: o.Fsid})
	}
	return set.noteDivergence(name, s, Divergence{Owner: o.Fsid})
}

// checkHistory fails if a destination has strangers.
func (set *Set) checkHistory(ctx context.Context, name string, s Store) error {
	known, err := set.Divergence(name)
	if err != nil {
		return err
	}
	scope := Recent
	if known != (Divergence{}) {
		if holds, err := set.stillHolds(ctx, name, s, known); holds || err != nil {
			return env.First(err, set.explain(s, known))
		}
		scope = Whole
	} else if last := set.Get(name).audited.Load(); last != nil && time.Since(*last) < AuditPause {
		return nil
	}
	space := spill.New(set.env.Spill).OrMemory()
	defer space.Close()
	a, err := set.Audit(ctx, name, s, scope, space)
	if err != nil {
		return err
	}
	return a.Conclude(s)
}

// stillHolds reports whether the stranger of an earlier audit is still there, and still one.
func (set *Set) stillHolds(ctx context.Context, name string, s Store, d Divergence) (bool, error) {
	r, err := set.Register(name)
	if err != nil {
		return false, err
	}
	record, ok, err := r.Get(d.ID)
	if err != nil || record.Standing != Stranger && (ok || !r.WouldKnow(d.ID)) {
		return false, err
	}
	_, err = s.Describe(ctx, d.Key)
	return err == nil, env.Ignore(err, unix.ENOENT)
}

// Inspect returns what [Set.Own] would find against a destination, and changes nothing.
func (set *Set) Inspect(ctx context.Context, name string) (d Divergence, _ error) {
	if isRestoring, err := set.dir.IsRestoring(); isRestoring || err != nil {
		return d, err
	}
	s, err := set.Checked(ctx, name)
	if err != nil {
		return d, err
	}
	o, _, err := s.Owner(ctx)
	if err == nil && o.Fsid == 0 {
		return d, set.explain(s, d)
	}
	generation, noteErr := set.dir.Generation()
	if err := env.First(err, noteErr); err != nil || uint64(o.Fsid) != generation {
		return Divergence{Owner: o.Fsid}, err
	}
	space := spill.New(set.env.Spill).OrMemory()
	defer space.Close()
	a, err := set.Audit(ctx, name, s, Recent, space)
	if err == nil {
		d.ID, d.Key = a.FirstStranger()
	}
	return d, err
}
