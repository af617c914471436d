// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"context"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
)

// Holdings is how much a destination had in objects and segments at its last dump or repack. The
// volume notes it, so that a status need not ask the destination.
type Holdings struct {
	Time   time.Time `json:"time"` // zero if nothing has counted it yet
	Bytes  int64     `json:"bytes"`
	Needed int64     `json:"needed"` // an estimate of the bytes that the present files need
}

// holdingsNote and the name of a destination are the note with its [Holdings].
const holdingsNote = "holds."

// HoldingsOf returns what was last counted in a destination.
func HoldingsOf(dir *state.Dir, name string) (h Holdings, _ error) {
	err := dir.Note(holdingsNote+name, &h)
	return h, err
}

// countHoldings adds up the listing of a dump.
func (t *target) countHoldings(s *survey, segments destination.SegmentCounts) Holdings {
	h := Holdings{Time: s.Start}
	for o := range t.covered.All() {
		id := destination.ObjectID(o.Key)
		stored := env.SumOf(o.Size, segments.Bytes(container.SetOf(id)))
		h.Bytes = env.SumOf(h.Bytes, stored)
		if live, isUsed := s.live.bytesIn(t.name, id); isUsed {
			h.Needed = env.SumOf(h.Needed, t.neededOf(id, stored, live))
		}
	}
	return h
}

// neededOf returns how many stored bytes of an object belong to some live ones. It assumes that all
// files of an object shrink alike.
func (t *target) neededOf(id string, stored, live int64) int64 {
	plain := stored
	if t.store.Form().Compress {
		plain = t.audit.Recorded(id).Plain // 0 if it is unknown
	}
	live = env.SumOf(live, 2*copier.MemberBytes) // the end of the object
	hasOneFile := container.SetOf(id) != ""
	if hasOneFile || live >= plain {
		return stored
	}
	return int64(float64(stored) * float64(live) / float64(plain))
}

// noteHoldings only logs a failure, since nothing depends on the figures.
func (m *Tasks) noteHoldings(t *target, h Holdings, err error) {
	if err == nil {
		err = m.dir.SetNote(holdingsNote+t.name, h)
	}
	if err != nil {
		m.env.Log.Warn("the status keeps older figures for a destination until the next dump",
			"destination", t.name, "err", err)
	}
}

// recountHoldings lists a destination again if the repack has changed it. The files need as much as
// before.
func (p *repacker) recountHoldings(ctx context.Context) {
	if !p.hasChanged {
		return
	}
	h, err := HoldingsOf(p.dir, p.name)
	h.Bytes = 0
	for _, prefix := range []string{destination.ObjectsPrefix, container.SegmentPrefix} {
		if err == nil {
			err = p.store.Each(ctx, prefix, func(o objects.Info) { h.Bytes = env.SumOf(h.Bytes, o.Size) })
		}
	}
	h.Needed = min(h.Needed, h.Bytes)
	p.noteHoldings(p.target, h, err)
}
