// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
)

// ownAudited is [destination.Set.Own] with an audit of all objects. It asks for a dump if objects
// have gone. Only a dump can tell whether files need them, and they may have had the only record of
// a link or a directory.
func (m *Tasks) ownAudited(
	ctx context.Context, name string, space *spill.Space,
) (destination.Store, *destination.Audit, error) {
	s, a, err := m.askAudited(ctx, name, space, destination.Question{})
	if err != nil {
		return s, nil, err
	}
	if err := a.Rebuild(); err != nil {
		return s, nil, err
	}
	return s, a, a.NoteLosses(func() error { return ForgetDump(m.dir, name) })
}

// askAudited fails unless an audit of all objects shows that the destination is the volume's own.
func (m *Tasks) askAudited(
	ctx context.Context, name string, space *spill.Space, q destination.Question,
) (_ destination.Store, a *destination.Audit, _ error) {
	q.Audit = func(s destination.Store) (_ *destination.Audit, err error) {
		if a, err = m.destinations.Audit(ctx, name, s, destination.Whole, space); err != nil {
			return nil, err
		}
		put := a.Put
		if q.IsDry {
			put = func(string, destination.Record) error { return nil }
		}
		return a, m.judgeUnannouncedDumps(ctx, s, a, put)
	}
	s, v := m.destinations.Ask(ctx, name, q)
	return s, a, v.Refusal
}

// judgeUnannouncedDumps passes the records of these dumps to put. One that is ahead of the volume
// is a stranger, whichever release has written it.
func (m *Tasks) judgeUnannouncedDumps(
	ctx context.Context, s destination.Store, a *destination.Audit, put func(id string, _ destination.Record) error,
) error {
	for id := range env.Filter(slices.Values(a.Dumps), a.Unannounced.Has) {
		sum, err := catalog.ReadHead(ctx, s, id)
		if env.Is(err, unix.EIO, unix.ENOENT, objects.ErrCold) { // it misleads no restore
			sum, err = new(catalog.Summary), nil
		}
		generation, noteErr := m.dir.Generation()
		seq, seqErr := m.env.Volume.StableSeq()
		if err := cmp.Or(err, noteErr, seqErr); err != nil {
			return err
		}
		var record destination.Record
		if uint64(sum.Generation) == generation && sum.Seq > seq {
			record.Standing = destination.Stranger
			a.Strangers.Put(id, destination.SummaryKey(id))
		}
		if err := put(id, record); err != nil {
			return err
		}
	}
	return nil
}
