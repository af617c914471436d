// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"testing"
)

// The expected values are those of the binomial distribution.
func TestOrderBound(t *testing.T) {
	for n, want := range map[int]int{6: 0, 8: 0, 9: 1, 15: 3, 100: 39, 2000: 955} {
		if got := orderBound(n); got != want {
			t.Errorf("%d rounds: %d values outside, want %d", n, got, want)
		}
	}
}

func TestAlarm(t *testing.T) {
	// A letter for each round that must run: B is equal, slower by 15 %, or much faster.
	cost := map[byte]float64{'=': 1, 's': 1.15, 'f': 0.5}
	for _, c := range []struct {
		what, rounds string
		alarm        bool
	}{
		{"equal", "======", false},
		{"one outlier", "s========", false},
		{"undecided", "s=s=s=s=s=s=s=s", false},
		{"not confirmed", "sssssssssssssss" + "======", false},
		{"slower despite outliers", "fssssfssssfssss" + "ssssssssssssfff", true},
	} {
		runs := 0
		o := CompareOptions{Rounds: 15, Limit: 7, Together: true, Progress: func(string) {}}
		all, err := o.confirmedSeries(t.Context(), [2]side{
			func(context.Context) (sample, error) { return sample{cpu: 1}, nil },
			func(context.Context) (sample, error) {
				runs++
				return sample{cpu: cost[c.rounds[(runs-1)%len(c.rounds)]]}, nil
			},
		})
		if err != nil || all[0].Exceeds(o.Limit) != c.alarm || runs != len(c.rounds) {
			t.Errorf("%s: %+v after %d rounds, %v", c.what, all, runs, err)
		}
	}
}
