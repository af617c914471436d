// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination/ownership"
	"scoutfs/archive/env"
	"scoutfs/archive/sealed"
	"scoutfs/base/spill"
)

// divergedNote and the name of a destination are the note with its [ownership.Divergence].
const divergedNote = "diverged."

// Divergence returns what the last inquiry of any process has found.
func (set *Set) Divergence(name string) (d ownership.Divergence, _ error) {
	err := set.dir.Note(divergedNote+name, &d)
	return d, err
}

// Question says how [Set.Ask] looks at a destination.
type Question struct {
	IsDry bool // nothing is recorded, and the store asks for no cold object
	// Audit replaces the usual audit, which lists only what is recent, and at most once a minute.
	Audit func(Store) (*Audit, error)
}

// inquiry gathers the facts about a destination, the cheapest first.
type inquiry struct {
	ownership.Facts
	set   *Set
	name  string
	store Store
	place string // see [CheckPlace]
	last  Owner
	nr    int          // the number of the last record
	ring  *sealed.Ring // nil unless the store is encrypted
	audit *Audit       // nil if none was needed
}

// Own is [Set.Checked] for callers that write, delete, or rely on objects staying.
func (set *Set) Own(ctx context.Context, name string) (Store, error) {
	s, v := set.Ask(ctx, name, Question{})
	return s, v.Refusal
}

// Ask returns the verdict on a destination, and tells all other processes.
func (set *Set) Ask(ctx context.Context, name string, how Question) (Store, ownership.Verdict) {
	if how.IsDry {
		set = set.WithoutFetches()
	}
	space := spill.New(set.env.Spill).OrMemory()
	defer space.Close()
	q := &inquiry{set: set, name: name}
	if q.store, q.Failure = set.Store(ctx, name); q.Failure == nil {
		q.Failure = q.store.Both(func() error { return q.checkPlace(ctx) }, func() error { return q.readOwner(ctx) })
	}
	mayReuse := how.Audit == nil
	if mayReuse && q.needsAudit() {
		q.Failure = q.reuseLastAudit(ctx)
	}
	if q.needsAudit() {
		q.Failure = q.makeAudit(ctx, how, space)
	}
	v := ownership.Judge(q.Facts)
	q.see(v)
	if how.IsDry {
		return q.store, v
	}
	_ = set.noteMedia() // otherwise the next time, or on a mount that can write
	// A refusal holds without its note, since each process finds the same.
	if q.Failure = q.record(v); v.Refusal != nil {
		return q.store, v
	}
	// A key is recorded before its first object, so that a process without it uses no object.
	hasNewKey := q.ring != nil && !slices.Contains(q.last.Keys, q.ring.Newest())
	if q.Failure == nil && hasNewKey {
		q.Failure = q.putOwner(ctx)
	}
	if env.Is(q.Failure, unix.EEXIST) {
		_, nr, err := q.store.Owner(ctx)
		if nr > q.nr { // another process was faster
			return set.Ask(ctx, name, Question{})
		}
		q.Failure = cmp.Or(err,
			fmt.Errorf("%v does not list its last record in %s: check it", q.store, OwnersPrefix))
	}
	return q.store, ownership.Judge(q.Facts)
}

func (q *inquiry) needsAudit() bool { return ownership.Judge(q.Facts).State == ownership.Unaudited }

func (q *inquiry) checkPlace(ctx context.Context) (err error) {
	if _, err := q.set.marked(ctx, q.name); err != nil {
		return err
	}
	q.place, err = CheckPlace(q.set.env, q.set.Get(q.name).Address)
	return err
}

// readOwner reads in the reverse of the order in which a take-over writes.
func (q *inquiry) readOwner(ctx context.Context) (err error) {
	q.Address = q.store.String()
	q.Mount = q.set.env.Volume.Dir()
	if q.IsRestoring, err = q.set.dir.IsRestoring(); err != nil {
		return err
	}
	var ownerErr error
	q.last, q.nr, q.ring, ownerErr = q.set.ownerAndKeys(ctx, q.store)
	generation, err := q.set.dir.Generation()
	if err != nil {
		return err
	}
	if q.Noted, err = q.set.Divergence(q.name); err != nil {
		return err
	}
	q.Generation = container.Sum(generation)
	q.Owner = q.last.Generation
	q.IsOwnerDamaged = env.Is(ownerErr, container.ErrDamaged)
	return ownerErr
}

// reuseLastAudit spares a listing if this process has just made one, or if the noted stranger is
// still there, and still one.
func (q *inquiry) reuseLastAudit(ctx context.Context) error {
	if !q.Noted.Exists() {
		last := q.set.Get(q.name).audited.Load()
		q.IsAudited = last != nil && time.Since(*last) < AuditPause
		return nil
	}
	r, err := q.set.Register(q.name)
	if err != nil {
		return err
	}
	record, ok, err := r.Get(q.Noted.ID)
	if err != nil || !r.isStranger(q.Noted.ID, record, ok) {
		return err
	}
	if _, err := q.store.Describe(ctx, q.Noted.Key); err != nil {
		return env.Ignore(err, unix.ENOENT)
	}
	return q.addStranger(ctx, q.Noted.ID, q.Noted.Key)
}

func (q *inquiry) makeAudit(ctx context.Context, how Question, space *spill.Space) (err error) {
	switch {
	case how.Audit != nil:
		q.audit, err = how.Audit(q.store)
	case q.Noted.Exists(): // only a whole listing shows that no stranger is left
		q.audit, err = q.set.Audit(ctx, q.name, q.store, Whole, space)
	default:
		q.audit, err = q.set.Audit(ctx, q.name, q.store, Recent, space)
	}
	if err != nil {
		return err
	}
	for id, key := range q.audit.Strangers.Scan("") {
		if err := q.addStranger(ctx, id, key); err != nil || !q.needsAudit() {
			return err
		}
	}
	q.IsAudited = true
	return q.audit.Objects.space.Err()
}

func (q *inquiry) addStranger(ctx context.Context, id, key string) error {
	writer, _ := ParseDumpID(id)
	q.Strangers = append(q.Strangers, ownership.Stranger{ID: id, Key: key, Writer: writer})
	if writer == 0 || q.AllOwners != nil {
		return nil
	}
	owners, err := q.store.ReadOwners(ctx)
	if len(owners) == q.nr { // none is lost, damaged or new
		for _, o := range owners {
			q.AllOwners = append(q.AllOwners, o.Generation)
		}
	}
	return err
}

// record stores in the volume what the inquiry has found.
func (q *inquiry) record(v ownership.Verdict) error {
	if v.Divergence != q.Noted {
		if err := q.set.dir.SetNote(divergedNote+q.name, v.Divergence); err != nil {
			return err
		}
	}
	if v.State != ownership.Own || q.audit == nil {
		return nil
	}
	q.set.Get(q.name).audited.Store(new(time.Now()))
	if err := q.audit.EnterUnannounced(); err != nil { // a volume that is full must still release files
		q.set.env.Rare.Warn("register", "cannot note objects of an earlier release: see 'scoutfs health'", "err", err)
	}
	return nil
}

// putOwner fails with EEXIST if another record has come since the inquiry read the last one.
func (q *inquiry) putOwner(ctx context.Context) error {
	set := q.set
	return q.store.PutJSON(ctx, ownerKey(q.nr+1), Owner{
		Generation: q.Generation, Since: set.env.Now(), Policy: set.dir.Policy().Text, Keys: q.ring.IDs(),
		Marker: Marker{set.dir.ID, q.name}, Volume: container.Sum(set.env.Volume.Fsid()),
	})
}

// Claim marks a store as a destination that this volume owns. It takes one from another volume only
// with takeOver.
func (set *Set) Claim(ctx context.Context, name string, s Store, takeOver bool) error {
	if err := env.Ignore(s.putMarker(ctx, Marker{set.dir.ID, name}), unix.EEXIST); err != nil {
		return err
	}
	q := &inquiry{set: set, name: name, store: s}
	q.Failure = q.readOwner(ctx)
	if ownership.Judge(q.Facts).MayClaim(takeOver) {
		q.Failure = q.putOwner(ctx)
	}
	if q.Failure != nil {
		return q.Failure
	}
	_, err := set.Own(ctx, name)
	return err
}
