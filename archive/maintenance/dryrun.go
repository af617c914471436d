// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"slices"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
	"scoutfs/base/spill"
)

// This file has the dry run of a repack. The repacker makes the decisions as in a real run, from a
// survey that is never stored as a dump. The process is no worker, since even that is a change of
// the volume.

// PreviewRepack reports what a repack would move and delete, if all destinations have room. The
// unchecked files are those whose expired copies go only if their other copies prove good.
func PreviewRepack(
	ctx context.Context, e *env.Env, dir *state.Dir, destinations *destination.Set, inodes *inode.Table, o Options,
) (p env.Preview, _ error) {
	if !o.Fetch && !o.Rekey {
		destinations = destinations.WithoutFetches()
	}
	m := &Tasks{env: e, dir: dir, destinations: destinations, inodes: inodes}
	shared := spill.NewShared(e.Spill).OrMemory()
	defer shared.Close()
	var targets []*target
	for _, name := range dir.Policy().Names() {
		t := &target{name: name, shared: shared}
		if err := m.listUnrecorded(ctx, t); err == nil {
			targets = append(targets, t)
		} else if ctx.Err() == nil {
			e.Fail(&p.Report, "cannot repack a destination", name, err)
		}
	}
	if len(targets) > 0 {
		now, err := m.surveyUnrecorded(ctx, targets, &p)
		if err != nil {
			return p, err
		}
		for _, t := range targets {
			space := spill.New(e.Spill).OrMemory()
			r := &repacker{
				Tasks: m, target: t, now: now, options: o, isDry: true, report: &p.Report, space: space,
				held: space.NewMap(),
			}
			if err := env.First(r.preview(ctx), r.listsErr()); err != nil && ctx.Err() == nil {
				e.Fail(&p.Report, "cannot repack a destination", t.name, err)
			}
			space.Close()
		}
	}
	p.Time = e.Now()
	return p, ctx.Err()
}

// listUnrecorded is [Tasks.list] that does not record what its audit finds.
func (m *Tasks) listUnrecorded(ctx context.Context, t *target) (err error) {
	t.store, t.audit, err = m.askAudited(ctx, t.name, t.shared, destination.Question{IsDry: true})
	if err != nil {
		return err
	}
	return m.findCovered(t)
}

// surveyUnrecorded returns what the dump of a repack would find. It writes and queues nothing.
func (m *Tasks) surveyUnrecorded(ctx context.Context, targets []*target, p *env.Preview) (*survey, error) {
	s, err := m.newSurvey(targets)
	if err != nil {
		return nil, err
	}
	visit := func(f *inode.File) error {
		if forgetExpired(f) {
			p.Unchecked++
		}
		s.add(f, copier.WantedCopies(m.dir.Policy(), f))
		return nil
	}
	w := walk{Tasks: m, detail: inode.Whole, report: &p.Report, visit: visit, missed: s.miss}
	err = w.scan(ctx, inode.Moment{Seq: s.Seq, Seen: s.Start.UnixNano()})
	s.live.flush()
	s.Uptime = m.env.Uptime()
	return s, err
}

// forgetExpired takes the copies that a repack would drop out of f, and reports whether it had any.
func forgetExpired(f *inode.File) bool {
	if !f.MayDropExpired() {
		return false
	}
	var kept []container.Copy
	expired := f.Expired()
	for i := range f.Copies {
		if !slices.Contains(expired, &f.Copies[i]) {
			kept = append(kept, f.Copies[i])
		}
	}
	f.Copies = kept
	return true
}

// preview counts what [repacker.run] would delete and move.
func (p *repacker) preview(ctx context.Context) error {
	if err := p.readClaims(); err != nil {
		return err
	}
	d, err := p.previewExpiry(ctx)
	if err != nil {
		return err
	}
	if d != nil {
		if err := p.countDeleted(ctx, d.objects); err != nil {
			return err
		}
	}
	moved, err := p.objectsToMove(ctx)
	if err != nil || moved.IsEmpty() {
		return err
	}
	if p.options.Purge && p.claims.times[0] == 0 && !p.store.Traits().VerifiesLater {
		h, err := p.readHistory(ctx)
		if err != nil {
			return err
		}
		deleted, err := p.notKept(ctx, h, moved, 0)
		if err != nil {
			return err
		}
		if err := p.countDeleted(ctx, deleted); err != nil {
			return err
		}
	}
	return EachInode(ctx, p.env, p.dir, p.inodes, func(f *inode.File) error {
		forgetExpired(f)
		if c := f.CopyAt(p.name); c != nil && moved.Has(c.Object) {
			p.env.Add(p.report, env.Report{Files: 1})
		}
		return nil
	})
}

// previewExpiry returns what [repacker.expire] would delete, or nil.
func (p *repacker) previewExpiry(ctx context.Context) (*doomed, error) {
	unused := p.unused()
	if unused.IsEmpty() {
		return nil, nil
	}
	h, err := p.readHistory(ctx)
	if err != nil {
		return nil, err
	}
	return p.expired(ctx, h, unused)
}

// countDeleted adds objects to the report, with the segments that no other head needs. A real run
// does not count the tree objects, since it replaces them.
func (p *repacker) countDeleted(ctx context.Context, list destination.ObjectSet) error {
	sets := p.space.NewMap()
	for o := range list.All() {
		if set := container.SetOf(destination.ObjectID(o.Key)); set != "" {
			sets.Put(string(set), "")
		}
		if !isTree(o) {
			p.env.Add(p.report, env.Report{Objects: 1, Bytes: o.Size})
		}
	}
	needed := p.space.NewMap()
	for id := range p.covered.IDs() {
		if set := string(container.SetOf(id)); sets.Has(set) && !list.Has(id) {
			needed.Put(set, "")
		}
	}
	for set := range sets.Scan("") {
		if needed.Has(set) {
			continue
		}
		err := p.store.Each(ctx, container.SegmentSet(set).Prefix(), func(o objects.Info) {
			p.env.Add(p.report, env.Report{Objects: 1, Bytes: o.Size})
		})
		if err != nil {
			return err
		}
	}
	return nil
}
