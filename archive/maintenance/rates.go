// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"math"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
)

// leastRate keeps the tasks of a small archive from taking months, in bytes a second.
const leastRate = 20 << 20

// rateFor returns the rate of a task that has to read so many bytes a second on average. It
// finishes in half of its interval, which leaves time for growth, pauses and outages.
func rateFor(need float64) int64 { return int64(min(max(2*need, leastRate), math.MaxInt64/2)) }

// verifyRate returns the bytes a second that all destinations share, or 0 for no limit.
func (m *Tasks) verifyRate() int64 {
	p := m.dir.Policy()
	if given := p.Maintenance.VerifyRate; given != nil {
		return given.Bytes
	}
	need := 0.0
	for _, name := range p.Names() {
		if every := p.VerifyEvery(name); every > 0 {
			need += float64(m.verifyLoad(name)) / every.Seconds()
		}
	}
	return rateFor(need)
}

// verifyLoad returns the bytes that a verification reads in a destination. Without regular dumps to
// count them, the size of all files stands in.
func (m *Tasks) verifyLoad(name string) int64 {
	bytes := int64(-1)
	err := m.dir.Note(verifyLoadNote+name, &bytes)
	if err == nil && bytes >= 0 && interval(m.dir.Policy(), "dump") > 0 {
		return bytes
	}
	totals, err := m.env.Volume.Totals([3]uint64{inode.StateTotal}, int(inode.Damaged))
	if err != nil {
		m.env.Log.Warn("cannot count the bytes to verify, so the task may be too slow", "err", err)
	}
	all := int64(0)
	for _, t := range totals {
		if t.Name[0] == inode.StateTotal && t.Name[1] != uint64(inode.NoArchive) {
			all = env.SumOf(all, int64(t.Total))
		}
	}
	return max(bytes, all)
}

// scrubRate returns the bytes that a scrub reads in a second, or 0 for no limit.
func (m *Tasks) scrubRate() int64 {
	settings := &m.dir.Policy().Maintenance
	if settings.ScrubRate != nil {
		return settings.ScrubRate.Bytes
	}
	space, err := m.env.Volume.Space()
	if err != nil || settings.ScrubEvery.Duration == 0 {
		return leastRate
	}
	return rateFor(float64(space.Used) / settings.ScrubEvery.Seconds())
}
