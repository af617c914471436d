// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package ownership decides whose destination a store is. [Judge] is the whole rule, and does no
// I/O. Package destination gathers the [Facts], and acts on the [Verdict].
package ownership

import (
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/base/text"
)

// ErrDiverged says that a destination has a history that this volume does not know.
var ErrDiverged = fmt.Errorf("%w", text.Explained(unix.EPERM))

// Facts is what is known of a volume and a destination.
type Facts struct {
	Address, Mount string // for the advice

	Generation  container.Sum // in whose name the volume writes
	IsRestoring bool          // a restore has made the volume, and has not taken its destinations
	Noted       Divergence    // what any process has found before

	// Failure says why the volume, the marker, a key, a record or a listing could not be used. Any
	// other fact may then be missing.
	Failure        error
	IsOwnerDamaged bool          // the failure is that the last record of an owner makes no sense
	Owner          container.Sum // the generation in that record, or 0 without a record

	IsAudited bool // a listing was compared with the register, and not just one stranger
	Strangers []Stranger
	AllOwners []container.Sum // nil unless each record of an owner was read
}

// Stranger is an object or a dump that the volume has not written.
type Stranger struct {
	ID, Key string
	Writer  container.Sum // the generation, if the ID says it, as that of a dump does
}

// Divergence says why a volume must not write to a destination. The volume keeps it, so that health
// and all processes know what one has found.
type Divergence struct {
	Owner container.Sum `json:"owner,omitempty"` // another volume that has taken the destination
	ID    string        `json:"id,omitempty"`    // the first stranger
	Key   string        `json:"key,omitempty"`   // the key of that stranger
}

// Exists reports whether anything is known against the destination.
func (d Divergence) Exists() bool { return d != Divergence{} }

// String returns what follows the name of the destination in a message.
func (d Divergence) String() string {
	if d.Key == "" {
		return fmt.Sprintf("belongs to volume %016x", uint64(d.Owner))
	}
	return "has " + d.Key + ", which this volume has not written"
}

// State says whose destination it is.
type State int

// The states.
const (
	Unknown   State = iota // it could not be looked at
	Illegible              // the last record of an owner is damaged
	Ownerless              // it has no such record
	Unaudited              // the record names this volume, and only an audit can tell more
	Borrowed               // it is another volume's, from which this one was restored on trial
	Foreign                // another volume has taken it
	Diverged               // the record names this volume, but it has strangers
	Own
)

// Verdict is what follows from facts. Every state permits reading.
type Verdict struct {
	State State
	// Refusal is nil if the volume may write, delete, and rely on objects staying. Otherwise it has
	// the reason and the advice.
	Refusal    error
	Divergence Divergence // replaces [Facts.Noted]
}

// Judge returns the verdict on a destination.
func Judge(f Facts) Verdict {
	refuse := func(why any, condition string) error {
		return fmt.Errorf("%s %v; %s, run 'scoutfs archive init --take-over %s': %w", f.Address, why, condition,
			f.Mount, ErrDiverged)
	}
	taken := Divergence{Owner: f.Owner}
	switch {
	case f.Failure != nil && f.IsOwnerDamaged:
		return Verdict{Illegible, f.Failure, f.Noted}
	case f.Failure != nil:
		return Verdict{Unknown, f.Failure, f.Noted}
	case f.Owner == 0:
		const why = "has no record of its owner in " + objects.Readable + "owners/"
		return Verdict{Ownerless, refuse(why, "if it belongs to this volume"), f.Noted}
	case f.Owner != f.Generation && f.IsRestoring:
		return Verdict{Borrowed, refuse(taken, "if that is lost"), f.Noted}
	case f.Owner != f.Generation:
		return Verdict{Foreign, refuse(taken, "if that is lost"), taken}
	}
	for _, s := range f.Strangers {
		if !f.isBid(s) {
			const condition = "its devices were rolled back, or a copy of them is in use: if this is the volume to keep"
			d := Divergence{ID: s.ID, Key: s.Key}
			return Verdict{Diverged, refuse(d, condition), d}
		}
	}
	if !f.IsAudited {
		return Verdict{Unaudited, fmt.Errorf("%s was not compared with the volume", f.Address), f.Noted}
	}
	return Verdict{State: Own}
}

// isBid reports whether a stranger is the dump of a take-over that has not got the destination. A
// restore passes over such a dump, so it hides nothing.
func (f *Facts) isBid(s Stranger) bool {
	isOfAnother := s.Writer != 0 && s.Writer != f.Generation
	return isOfAnother && f.AllOwners != nil && !slices.Contains(f.AllOwners, s.Writer)
}

// MayClaim reports whether the volume may add a record that makes it the owner.
func (v Verdict) MayClaim(isTakeOver bool) bool {
	needsTakeOver := v.State == Illegible || v.State == Borrowed || v.State == Foreign
	return v.State == Ownerless || needsTakeOver && isTakeOver
}

// Doubt returns why it is not known which volume a restore would give, or nil if that is known.
func (v Verdict) Doubt() error {
	if v.State == Borrowed || v.State == Foreign || v.State == Diverged {
		return nil
	}
	return v.Refusal
}
