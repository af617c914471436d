// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/destination/ownership"
	"scoutfs/archive/env"
	"scoutfs/base/spill"
)

// takeOver is what a take-over has found in its destinations.
type takeOver struct {
	*Tasks
	stores stores
	own    []uint64                      // the generations of this volume
	audits map[string]*destination.Audit // keyed by destination

	// branches has the generations that may have written strangers.
	branches map[container.Sum]catalog.Abandonment
	// sharesGeneration says that strangers may have been written under the present generation of
	// this volume, which then needs a new one.
	sharesGeneration bool
}

// TakeOver makes this volume the owner of destinations. They get its dump first, so that a restore
// finds a whole volume at any time. If they have changes that the volume lacks, it gives these up
// with mayAbandon, and otherwise names them and fails with [ownership.ErrDiverged].
func (m *Tasks) TakeOver(ctx context.Context, taken map[string]destination.Store, mayAbandon bool) (err error) {
	space := spill.New(m.env.Spill).OrMemory()
	defer space.Close()
	t := &takeOver{
		Tasks: m, stores: taken, audits: make(map[string]*destination.Audit),
		branches: make(map[container.Sum]catalog.Abandonment),
	}
	if t.own, err = m.dir.Generations(); err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(taken))
	for _, name := range names {
		if mayAbandon {
			if err := m.destinations.GiveUpKeys(ctx, taken[name]); err != nil {
				return err
			}
		}
		if err := cmp.Or(t.examine(ctx, name, space), space.Err()); err != nil {
			return err
		}
	}
	if err := t.settleStrangers(ctx, mayAbandon); err != nil {
		return err
	}
	var r env.Report
	if err := m.dumpTo(ctx, names, taken, &r); err != nil {
		return err
	}
	if r.Failed > 0 {
		return fmt.Errorf("write a dump: %s: %w", r.Error, unix.EIO)
	}
	if !mayAbandon {
		if err := t.checkUnchanged(ctx, names, space); err != nil {
			return err
		}
	}
	for _, name := range names {
		// The other volume may have deleted objects that files still record. Only the dump of an
		// owner marks these files.
		if err := t.audits[name].NoteLosses(func() error { return ForgetDump(m.dir, name) }); err != nil {
			return err
		}
		if err := m.destinations.Claim(ctx, name, taken[name], true); err != nil {
			return err
		}
	}
	if r.Time = m.env.Now(); len(names) == len(m.dir.Policy().Destinations) { // the last dump may have been refused
		if err := m.dir.SetNote("dump", r); err != nil {
			return err
		}
	}
	if err := m.dir.SetRehearsal(nil); err != nil {
		return err
	}
	return m.dir.SetNote("restoring", false)
}

// checkUnchanged fails if another volume has written during the dump, which can take hours. A
// restore reads only what the last owner has written, so a claim would hide these changes.
func (t *takeOver) checkUnchanged(ctx context.Context, names []string, space *spill.Space) error {
	for _, name := range names {
		a, err := t.destinations.Audit(ctx, name, t.stores[name], destination.Whole, space)
		if err != nil {
			return err
		}
		if _, key := a.FirstStranger(); key != "" {
			return fmt.Errorf("another volume has just written %s to %v, so nothing is taken over: stop its agents, "+
				"then restore into a new volume: %w", key, t.stores[name], ownership.ErrDiverged)
		}
	}
	return space.Err()
}

// examine finds the strangers of a destination, and the generations that may have written them.
func (t *takeOver) examine(ctx context.Context, name string, space *spill.Space) error {
	s := t.stores[name]
	a, err := t.destinations.Audit(ctx, name, s, destination.Whole, space)
	if err != nil {
		return err
	}
	t.audits[name] = a
	last, err := catalog.LastOwner(ctx, t.env, stores{name: s})
	switch {
	case errors.Is(err, unix.ENOENT): // no restore would find anything there
		return a.EnterStrangers(destination.Known)
	case err != nil:
		return err
	case slices.Contains(t.own, uint64(last.Generation)):
		if err := t.judgeUnannouncedDumps(ctx, s, a, a.Put); err != nil {
			return err
		}
		if err := a.EnterUnannounced(); err != nil {
			return err
		}
	default:
		for id, key := range a.Unannounced.Scan("") {
			a.Strangers.Put(id, key)
		}
	}
	if first, _ := a.FirstStranger(); first == "" {
		return nil
	}
	return t.findBranches(ctx, s, a, last)
}

func (t *takeOver) findBranches(
	ctx context.Context, s destination.Store, a *destination.Audit, last destination.Owner,
) error {
	owners, err := s.ReadOwners(ctx)
	if err != nil {
		return err
	}
	h, err := catalog.ListHistory(ctx, s)
	if err != nil {
		return err
	}
	owners = append(owners, last)
	firstRecord := func(generation container.Sum) int {
		return slices.IndexFunc(owners, func(o destination.Owner) bool { return o.Generation == generation })
	}
	writers := []container.Sum{last.Generation}
	for generation, dumps := range h.Volumes {
		if slices.ContainsFunc(dumps, func(d *catalog.Summary) bool { return a.Strangers.Has(d.ID) }) {
			writers = append(writers, container.Sum(generation))
		}
	}
	if present := t.own[len(t.own)-1]; h.Volumes[present] != nil || firstRecord(container.Sum(present)) >= 0 {
		t.sharesGeneration = true
		writers = append(writers, container.Sum(present))
	}
	fork := a.Fork()
	for _, generation := range writers {
		i := firstRecord(generation)
		if i < 0 { // an interrupted take-over has left only a dump
			continue
		}
		b := catalog.Abandonment{
			Generation: generation, Fork: max(fork, t.branches[generation].Fork), From: owners[i].Since,
			Until: t.env.Now(),
		}
		if slices.Contains(t.own, uint64(generation)) { // before the fork, the own branch has the same
			b.From = env.TimeOf(b.Fork)
		}
		t.branches[generation] = b
	}
	return nil
}

// settleStrangers gives all strangers their records, unless the administrator has to decide.
func (t *takeOver) settleStrangers(ctx context.Context, mayAbandon bool) error {
	if len(t.branches) == 0 {
		return nil
	}
	if !mayAbandon {
		if err := t.checkNothingIsLost(ctx); err != nil {
			return err
		}
	}
	if !mayAbandon && !t.sharesGeneration { // the volume has inherited the same from another destination
		return t.enterStrangers(destination.Known)
	}
	// A repack of the old generation would take the dumps of the new one for outdated.
	return t.worker.Exclusively(func(func() error) error { return t.abandon() })
}

// abandon gives up the branches. It records the strangers last, so that a take-over which is
// repeated after an interruption does all steps again.
func (t *takeOver) abandon() error {
	for name := range t.stores {
		list, err := catalog.Abandonments(t.dir, name)
		if err != nil {
			return err
		}
		for generation, b := range t.branches {
			if !slices.ContainsFunc(list, func(old catalog.Abandonment) bool { return old.Generation == generation }) {
				list = append(list, b)
			}
		}
		if err := catalog.SetAbandonments(t.dir, name, list); err != nil {
			return err
		}
	}
	if t.sharesGeneration {
		if err := t.dir.SetGeneration(xxhash.Sum64String(t.env.NewID()) | 1); err != nil {
			return err
		}
	}
	dumps, objects := t.countStrangers()
	t.env.Log.Warn("giving up the changes that this volume lacks: until keep_deleted has passed, 'scoutfs archive "+
		"undelete' brings their files back, and lists them with -n", "dumps", dumps, "objects", objects,
		"keep_deleted", t.dir.Policy().Maintenance.KeepDeleted.Duration)
	return t.enterStrangers(destination.Abandoned)
}

func (t *takeOver) enterStrangers(standing destination.Standing) (err error) {
	for _, a := range t.audits {
		err = env.First(err, a.EnterStrangers(standing))
	}
	return err
}

func (t *takeOver) countStrangers() (dumps, objects int) {
	for _, a := range t.audits {
		for id := range a.Strangers.Scan("") {
			if a.Objects.Has(id) {
				objects++
			} else {
				dumps++
			}
		}
	}
	return dumps, objects
}
