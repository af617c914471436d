// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/base/spill"
)

// This file uses and renews the leads of a register: see [destination.Lead].

func (tl *Timeline) eachLead(name string, fn func(id string, kind destination.Lead)) {
	r, err := tl.branch.register(name)
	if err == nil {
		err = r.EachLead(fn)
	}
	tl.failure = cmp.Or(tl.failure, err)
}

// readLeads notes the leads that are objects, and returns the IDs of those that are guides.
func (tl *Timeline) readLeads(name string) (guides []string) {
	if !tl.followsLeads() {
		return nil
	}
	tl.eachLead(name, func(id string, kind destination.Lead) {
		if kind == destination.GuideLead {
			guides = append(guides, id)
		} else {
			tl.leads.Put(placeKey(destination.Place{Destination: name, Object: id}), "")
		}
	})
	return guides
}

// leadsSuffice reports whether a destination still has the guides on which its leads rely. Those of
// expired dumps are not needed, unless the oldest dump that is left lacks some inodes.
func leadsSuffice(reliedOn []string, guides map[string]*guide, dumps []*Summary) bool {
	if len(dumps) == 0 || dumps[0].Missing > 0 {
		return false
	}
	isLost := func(id string) bool {
		sum := summaryInID(id)
		return guides[id] == nil && (sum == nil || OldestFirst(sum, dumps[0]) >= 0)
	}
	return len(reliedOn) > 0 && !slices.ContainsFunc(reliedOn, isLost)
}

// candidates is the [places] that a search may have to read without a guide.
func (tl *Timeline) candidates(yield func(destination.Place) bool) {
	if !tl.followsLeads() {
		tl.allObjects(yield)
		return
	}
	tl.leads.Scan("")(func(key, _ string) bool {
		name, id, _ := strings.Cut(strings.Clone(key), "\x00")
		return yield(destination.Place{Destination: name, Object: id})
	})
}

// renewLeads follows the writing of a guide. old are the leads from before the guides were listed.
// It removes leads last, so an interruption leaves too many and not too few.
func (tl *Timeline) renewLeads(ctx context.Context, name string, old *spill.Map) error {
	r, err := tl.branch.register(name)
	if err != nil {
		return err
	}
	intents, err := copier.Unrecorded(tl.branch.dir)
	if err != nil {
		return err
	}
	covered := tl.listed[name].objects
	place := func(id string) destination.Place { return destination.Place{Destination: name, Object: id} }
	isMissed := func(id string) bool { return !old.Has(id) && tl.isUnguided(place(id)) }
	if err := cmp.Or(r.SetLeads(destination.ObjectLead, env.Filter(covered.IDs(), isMissed)), tl.Err(),
		covered.Err()); err != nil {
		return err
	}
	var guides []string
	for _, g := range tl.guides {
		guides = append(guides, g.Summary.ID)
	}
	isNew := func(id string) bool { return !old.Has(id) }
	if err := r.SetLeads(destination.GuideLead, env.Filter(slices.Values(guides), isNew)); err != nil {
		return err
	}
	isNeedless := func(id string, kind destination.Lead) bool {
		switch {
		case kind == destination.GuideLead:
			return !slices.Contains(guides, id)
		case covered.Has(id):
			return !tl.isUnguided(place(id))
		case intents[place(id)]:
			return false
		}
		_, err := tl.stores[name].Describe(ctx, destination.ObjectKey(id)) // its writer may have failed
		tl.failure = cmp.Or(tl.failure, env.Ignore(err, unix.ENOENT))
		return err != nil
	}
	return r.SetLeads(destination.NoLead, func(yield func(string) bool) {
		old.Scan("")(func(id, kind string) bool {
			return !isNeedless(id, destination.Lead(kind)) || cmp.Or(tl.Err(), covered.Err()) == nil && yield(id)
		})
	})
}
