// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"math"
	"sync"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/format"
)

// Two recalls can fetch the same bytes, and the volume lets both stage them. The audit log is a
// bill, so a recall looks again at what is offline after it has fetched, and stages and counts only
// that. Among the recalls of a process that stage a range at the same moment, the first one to
// finish counts it. None waits for another, since an application must not queue behind a prefetch.

// spot is a piece of a file by its offset. A file that is staged whole has the offset 0.
type spot struct {
	ino format.Ino
	off int64
}

// spots has the spots that are being staged.
type spots struct {
	mu   sync.Mutex
	busy map[spot]*stagers // guarded by mu, as are the values
}

// stagers is the recalls that stage one spot.
type stagers struct {
	count   int
	counted map[int64]bool // the offsets of the ranges that one of them has staged
}

// join must precede the look at what is offline. isFirst reports whether the caller counts the
// range at an offset, which it has just staged.
func (s *spots) join(at spot) (isFirst func(off int64) bool, leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy == nil {
		s.busy = make(map[spot]*stagers)
	}
	if s.busy[at] == nil {
		s.busy[at] = &stagers{counted: make(map[int64]bool)}
	}
	all := s.busy[at]
	all.count++
	isFirst = func(off int64) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		wasCounted := all.counted[off]
		all.counted[off] = true
		return !wasCounted
	}
	return isFirst, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if all.count--; all.count == 0 {
			delete(s.busy, at)
		}
	}
}

// offlineIn returns the offline ranges within a part of a file, and stops after at least limit.
func offlineIn(v env.Volume, ino format.Ino, part container.Range, limit int) (m container.Map, _ error) {
	for part.Off < part.End && len(m) < limit {
		list, err := v.Extents(ino, part.Off)
		if len(list) == 0 {
			return m, err
		}
		for _, e := range list {
			r := container.Range{Off: max(e.Off, part.Off), End: min(e.End, part.End)}
			if part.Off = e.End; e.Offline && r.Off < r.End {
				m = m.Add(r, 0)
			}
		}
	}
	return m, nil
}

// stageOffline calls stage for those parts of some fetched ranges that are still offline, and adds
// them to what the attempt has staged. off is that of the [spot].
func (r *Recaller) stageOffline(rc *recall, off int64, fetched container.Map,
	stage func(container.Range) error) error {
	if len(fetched) == 0 {
		return nil
	}
	isFirst, leave := r.spots.join(spot{rc.Ino, off})
	defer leave()
	all := container.Range{Off: fetched[0].Off, End: fetched[len(fetched)-1].End}
	offline, err := offlineIn(r.env.Volume, rc.Ino, all, math.MaxInt)
	if err != nil {
		return err
	}
	wanted, _ := offline.Split(fetched)
	for _, part := range wanted {
		if err := stage(part); err != nil {
			return err
		}
		if isFirst(part.Off) {
			rc.last.staged += part.End - part.Off
			r.room.take(part.End - part.Off)
		}
	}
	return nil
}
