// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"fmt"
	"math"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/policy"
	"scoutfs/archive/state"
)

// shortestVerifyEvery returns the time between two scheduled verifications, or 0 if no destination
// wants any.
func shortestVerifyEvery(p *policy.Policy) (shortest time.Duration) {
	for name := range p.Destinations {
		if every := p.VerifyEvery(name); every > 0 && (shortest == 0 || every < shortest) {
			shortest = every
		}
	}
	return shortest
}

// verifyPeriod returns how often a copy in a destination is read, or 0 for never. That happens in
// the last scheduled verification within its interval.
func verifyPeriod(p *policy.Policy, name string) time.Duration {
	return p.VerifyEvery(name).Truncate(shortestVerifyEvery(p))
}

// dueAge returns from which age on a scheduled verification reads a copy in a destination. Younger
// copies are left out, so a verification that was interrupted resumes.
func dueAge(p *policy.Policy, name string) (age time.Duration, isWanted bool) {
	period := verifyPeriod(p, name)
	return period - shortestVerifyEvery(p)/2, period > 0
}

// verifyLoadNote and the name of a destination are the note with the bytes that a verification
// reads there, as the last dump has found them.
const verifyLoadNote = "verify_load."

func (m *Tasks) noteVerifyLoad(t *target, s *survey, r *env.Report) {
	bytes, skipsCold := int64(0), t.store.Traits().TrustsUploads
	for id, need := range s.live.in(t.name) {
		if o, _ := t.covered.Get(id); !o.Cold || !skipsCold {
			bytes = env.SumOf(bytes, need.bytes)
		}
	}
	if err := m.dir.SetNote(verifyLoadNote+t.name, bytes); err != nil {
		m.env.Fail(r, "cannot note the size of a destination", t.name, err)
	}
}

// SlowRates names the settings that keep a verification from finishing within verify_every, each
// with the value that it needs at least.
func SlowRates(dir *state.Dir) (list []string, _ error) {
	p := dir.Policy()
	compare := func(setting string, rate int64, need float64) {
		if rate > 0 && need > float64(rate) {
			list = append(list, fmt.Sprintf(`%s to at least "%.0fM"`, setting, math.Ceil(need/(1<<20))))
		}
	}
	all := 0.0
	for _, name := range p.Names() {
		var bytes int64
		if err := dir.Note(verifyLoadNote+name, &bytes); err != nil {
			return nil, err
		}
		if every := p.VerifyEvery(name); every > 0 {
			need := float64(bytes) / every.Seconds()
			compare("limits."+name+".read", p.Limits[name].Read.Bytes, need)
			all += need
		}
	}
	if given := p.Maintenance.VerifyRate; given != nil {
		compare("verify_rate", given.Bytes, all)
	}
	return list, nil
}
