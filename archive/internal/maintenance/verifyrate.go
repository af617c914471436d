// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"fmt"
	"math"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/state"
)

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
	every := interval(p, "verify").Seconds()
	compare := func(setting string, rate, bytes int64) {
		if need := float64(bytes) / every; every > 0 && rate > 0 && need > float64(rate) {
			list = append(list, fmt.Sprintf(`%s to at least "%.0fM"`, setting, math.Ceil(need/(1<<20))))
		}
	}
	var all int64
	for _, name := range p.Names() {
		var bytes int64
		if err := dir.Note(verifyLoadNote+name, &bytes); err != nil {
			return nil, err
		}
		compare("limits."+name+".read", p.Limits[name].Read.Bytes, bytes)
		all = env.SumOf(all, bytes)
	}
	compare("verify_rate", p.Maintenance.VerifyRate.Bytes, all)
	return list, nil
}
