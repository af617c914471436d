// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"iter"
	"sync"
	"time"

	"scoutfs/archive/env"
	"scoutfs/base/spill"
)

// An audit compares a destination with its register. If it finds a stranger, the volume has missed
// a part of the history: its devices were rolled back or copied, or it is an old trial of a
// restore. Its dumps would then hide newer files, and its repacks would delete them.

const (
	// AuditPause is how long a process relies on an audit.
	AuditPause = time.Minute
	// maxRecentDays is the number of days above which one listing of all objects is simpler.
	maxRecentDays = 32
	// clockSkew is how far the clocks of hosts may differ.
	clockSkew = time.Minute
)

// Scope says how much an audit lists.
type Scope int

// The scopes.
const (
	Whole  Scope = iota // all dumps and objects
	Recent              // all dumps, and the objects of the days since the last dump, whose audit was whole
)

// Audit is a listing of a destination, with the records of its register.
type Audit struct {
	*Register
	Objects ObjectSet
	Dumps   []string // the IDs of the dumps of all volumes

	// Strangers and Unannounced have the key of each ID. Unannounced are the IDs without a record
	// that this volume may have written all the same: see [Register.WouldKnow].
	Strangers, Unannounced *spill.Map

	scope   Scope
	records *spill.Map // as they were before the listing
}

// Audit lists a destination, and sorts out what it finds. It changes nothing.
func (set *Set) Audit(ctx context.Context, name string, s Store, scope Scope, space *spill.Space) (*Audit, error) {
	a := &Audit{
		Objects: NewObjectSet(space), Strangers: space.NewMap(), Unannounced: space.NewMap(), scope: scope,
		records: space.NewMap(),
	}
	var err error
	if a.Register, err = set.Register(name); err != nil {
		return nil, err
	}
	if a.Dumps, err = s.Dumps(ctx); err != nil {
		return nil, err
	}
	if err := a.list(ctx, s); err != nil {
		return nil, err
	}
	if a.dir == 0 { // another process may have begun the register meanwhile
		if a.Register, err = set.Register(name); err != nil {
			return nil, err
		}
	}
	for id, key := range a.keys {
		if err := cmp.Or(a.sortOut(id, key), ctx.Err()); err != nil {
			return nil, err
		}
	}
	return a, space.Err()
}

// list reads the records before the objects, so that a stored object which it misses is gone.
func (a *Audit) list(ctx context.Context, s Store) (err error) {
	days := a.recentDays()
	prefixes := days
	if days == nil {
		prefixes = []string{""}
		if days, err = a.days(); err != nil {
			return err
		}
	}
	for _, day := range days {
		if err := a.each(day, a.records.Put); err != nil {
			return err
		}
	}
	for _, prefix := range prefixes {
		if err := s.eachObject(ctx, prefix, a.Objects.Add); err != nil {
			return err
		}
	}
	return nil
}

// recentDays returns the days since the last dump, or nil if the audit must list all objects.
func (a *Audit) recentDays() (days []string) {
	const day = 24 * time.Hour
	var first time.Time
	now := a.set.env.Now().Add(clockSkew)
	for _, id := range a.Dumps {
		if t := env.TimeOf(id); t.After(first) && t.Before(now) {
			first = t
		}
	}
	if a.scope == Whole || now.Sub(first) > maxRecentDays*day {
		return nil
	}
	// An object gets its name before it is written, which may have been an hour before the dump.
	for t := first.Add(-time.Hour).Truncate(day); t.Before(now); t = t.Add(day) {
		days = append(days, dayOf(env.IDAt(t)))
	}
	return days
}

// keys is the sequence of the IDs and keys of all that was listed.
func (a *Audit) keys(yield func(id, key string) bool) {
	for _, id := range a.Dumps {
		if IsID(id) && !yield(id, SummaryKey(id)) {
			return
		}
	}
	a.Objects.IDs()(func(id string) bool { return !IsID(id) || yield(id, ObjectKey(id)) })
}

func (a *Audit) sortOut(id, key string) (err error) {
	text, ok := a.records.Get(id)
	record := decodeRecord(text)
	if !ok && (a.WouldKnow(id) || key == SummaryKey(id)) {
		// It may have been announced during the listing, or on a day that was not read.
		record, ok, err = a.Get(id)
	}
	switch {
	case a.isStranger(id, record, ok):
		a.Strangers.Put(id, key)
	case !ok:
		a.Unannounced.Put(id, key)
	}
	return err
}

// Recorded returns the record that an ID had before the listing. Many goroutines may call it.
func (a *Audit) Recorded(id string) Record {
	text, _ := a.records.Get(id)
	return decodeRecord(text)
}

// FirstStranger returns the stranger with the earliest name, or empty strings.
func (a *Audit) FirstStranger() (id, key string) {
	for id, key := range a.Strangers.Scan("") {
		return id, key
	}
	return "", ""
}

// Fork returns the last ID before the first stranger, or "" if the volume knows none.
func (a *Audit) Fork() (last string) {
	first, _ := a.FirstStranger()
	for id := range a.keys {
		if id < first && a.Recorded(id).Standing == Known {
			last = max(last, id)
		}
	}
	return last
}

// EnterStrangers gives each stranger a record with a standing.
func (a *Audit) EnterStrangers(standing Standing) error {
	return a.enter(func(yield func(string) bool) {
		a.Strangers.Scan("")(func(id, _ string) bool { return yield(id) })
	}, standing)
}

func (a *Audit) enter(ids iter.Seq[string], standing Standing) error {
	return cmp.Or(a.PutAll(func(yield func(string, Record) bool) {
		ids(func(id string) bool {
			o, _ := a.Objects.Get(id)
			return yield(id, Record{Standing: standing, Listed: o.Size})
		})
	}), a.Objects.space.Err())
}

// EnterUnannounced takes the unannounced objects for those of this volume.
func (a *Audit) EnterUnannounced() error {
	ids := func(yield func(string) bool) {
		a.Unannounced.Scan("")(func(id, key string) bool { return key != ObjectKey(id) || yield(id) })
	}
	if err := a.SetLeads(ObjectLead, ids); err != nil {
		return err
	}
	return a.enter(ids, Known)
}

// Rebuild ends the loss of a register. The audit must be whole, and its dumps must have records.
func (a *Audit) Rebuild() error {
	if !a.isLost {
		return nil
	}
	if err := a.makeDir(); err != nil {
		return a.wrap(err)
	}
	if err := a.EnterUnannounced(); err != nil {
		return err
	}
	a.isLost = false
	a.set.env.Log.Warn("the volume had lost its list of a destination's objects, and takes all that is there for "+
		"its own: make sure that no copy of the volume is in use", "destination", a.name)
	return a.set.dir.SetNote(RegisterPrefix+a.name, false)
}

// NoteLosses records which objects are gone or too short. It calls found once, before it records
// the first new loss. The audit must be whole.
func (a *Audit) NoteLosses(found func() error) (err error) {
	found = sync.OnceValue(found)
	putErr := a.PutAll(func(yield func(string, Record) bool) {
		for id, text := range a.records.Scan("") {
			record := decodeRecord(text)
			o, _ := a.Objects.Get(id)
			if record.IsGone == (o.Size < record.Listed) {
				continue
			}
			if record.IsGone = !record.IsGone; record.IsGone {
				err = found()
			}
			if err != nil || !yield(id, record) {
				return
			}
		}
	})
	return cmp.Or(err, putErr, a.Objects.space.Err())
}
