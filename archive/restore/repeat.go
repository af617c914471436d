// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/destination/ownership"
	"scoutfs/archive/env"
	"scoutfs/archive/state"
	"scoutfs/base/text"
	"scoutfs/format"
)

const heritageNote = "restoring_from"

// Heritage is the state of an archive from which a restore makes a volume. The volume enters all
// that it inherits into its registers, so whatever is written later is a stranger to it.
type Heritage struct {
	Generation uint64    `json:"fsid"` // 0 if a release up to 0.3 has begun the restore
	Dump       string    `json:"dump"`
	Began      time.Time `json:"began"`
	Entered    []string  `json:"entered"` // the destinations whose registers have the heritage

	catalog *catalog.Tree
	ends    map[string]time.Time // keyed by destination: from when on nothing is inherited; may be zero
}

// HeritageOf returns what a restore of a catalog at a time inherits. The time may be zero.
func (from *Destinations) HeritageOf(
	ctx context.Context, c *catalog.Tree, generation uint64, at, began time.Time,
) (*Heritage, error) {
	h := &Heritage{Generation: generation, Began: began, catalog: c, ends: make(map[string]time.Time)}
	if c.Dump != nil {
		h.Dump = c.Dump.ID
	}
	for name, s := range from.Stores {
		if h.ends[name] = at; !at.IsZero() {
			continue
		}
		o, _, err := s.Owner(ctx)
		switch ownership.Judge(ownership.Facts{
			Generation: from.Owner.Generation, Owner: o.Generation, Failure: err,
			IsOwnerDamaged: env.Is(err, container.ErrDamaged),
		}).State {
		case ownership.Unknown:
			return nil, err
		case ownership.Foreign: // the volume that was replaced may have gone on there
			h.ends[name] = from.Owner.Since
		}
	}
	return h, nil
}

func (h *Heritage) records(name string) iter.Seq2[string, destination.Record] {
	return func(yield func(string, destination.Record) bool) {
		end := env.IDAt(h.ends[name])
		h.catalog.Listed(name)(func(id string, size int64) bool {
			isInherited := destination.IsID(id) && (h.ends[name].IsZero() || id < end)
			return !isInherited || yield(id, destination.Record{Listed: size})
		})
	}
}

// CheckRepeat fails unless a restore continues the one that the volume has begun. It only adds what
// is missing, so it cannot bring the volume to another state.
func (h *Heritage) CheckRepeat(e *env.Env, dir *state.Dir, set *destination.Set) error {
	var first Heritage
	own, err := dir.Generations()
	if err := env.First(err, dir.Note("since", &first.Began), dir.Note(heritageNote, &first)); err != nil {
		return err
	}
	h.Began, h.Entered = first.Began, first.Entered
	if slices.Contains(own, h.Generation) { // only the take-over was interrupted
		clear(h.ends)
		return nil
	}
	changed := fmt.Errorf("%s has the files of an earlier restore, and the archive has changed since: "+
		"restore into a new volume: %w", e.Volume.Dir(), text.Explained(unix.ENOTEMPTY))
	if first.Generation != 0 && (h.Generation != first.Generation || h.Dump != first.Dump) {
		return changed
	}
	for name := range h.ends {
		r, err := set.Register(name)
		if err != nil {
			return err
		}
		for id := range h.records(name) {
			// If the first restore has not read a destination, only the clocks tell what is new.
			if !slices.Contains(first.Entered, name) && id < env.IDAt(first.Began) {
				continue
			}
			if _, ok, err := r.Get(id); !ok {
				return cmp.Or(err, changed)
			}
		}
	}
	return h.catalog.Err()
}

// Save enters the heritage into the volume.
func (h *Heritage) Save(dir *state.Dir, set *destination.Set) error {
	for name := range h.ends {
		r, err := set.Register(name)
		if err != nil {
			return err
		}
		if err := cmp.Or(r.PutAll(h.records(name)), h.catalog.Err()); err != nil {
			return err
		}
		if !slices.Contains(h.Entered, name) {
			h.Entered = append(h.Entered, name)
		}
	}
	return dir.SetNote(heritageNote, h)
}

var errOutdated = errors.New("an earlier restore has made it from an older record: remove it, or use a new volume")

// checkCurrent fails if an earlier run, which could read less, has made an inode in an older state.
func (b *rebuild) checkCurrent(ino format.Ino, e container.Entry) error {
	now, err := b.env.Volume.Attrs(ino)
	if err != nil {
		return err
	}
	if _, err := b.timeline.ChooseVersion(b.Ctx, &e); err != nil {
		return err
	}
	if e.HasData() && now.Version < e.Version {
		return errOutdated
	}
	return nil
}
