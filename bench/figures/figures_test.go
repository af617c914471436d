// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"scoutfs/bench/measure"
)

// TestRunPart: the sheet gets the rows of a part that runs to its end, and none of one that fails.
func TestRunPart(t *testing.T) {
	f := &figures{Rounds: 3, sheet: &measure.Sheet{Scale: 0.25}}
	for _, want := range []error{os.ErrClosed, nil} {
		err := f.runPart(t.Context(), "part", func(f *figures, _ context.Context) error {
			f.sizes("%s files", f.size(10000, 1000))
			f.least("text", "4/s", "8/s", 0.5, 0.8, "").ratio("page", "the rate of ext4", "/s", []float64{4, 2, 9},
				[]float64{8, 8, 3})
			return want
		})
		if !errors.Is(err, want) {
			t.Fatal(err)
		}
	}
	parts := f.sheet.Parts
	if len(parts) != 1 || len(parts[0].Rows) != 1 || parts[0].Sizes != "3,000 files" {
		t.Fatalf("%+v", parts)
	}
	if r := parts[0].Rows[0]; r.Met() || r.Detail != "4.00/s against 8.00/s" ||
		!slices.Equal(r.Rounds, []float64{0.5, 0.25, 3}) {
		t.Errorf("%+v", r)
	}
	var text strings.Builder
	if err := f.print(&text); err != nil || !strings.Contains(text.String(),
		"text    4/s   8/s    0.50   >= 0.80  SHORT\n") {
		t.Errorf("%v\n%s", err, &text)
	}
}

// A part of which only some rows are measured is marked as partial.
func TestSomeRows(t *testing.T) {
	for only, want := range map[string]bool{"": false, "contention": false, "contention/ls": true} {
		f := &figures{Only: only, part: newPart("contention", 1)}
		for _, row := range contentionRows {
			f.wantsRow(row.name)
		}
		if f.part.Partial != want {
			t.Errorf("--only=%s: partial is %t", only, f.part.Partial)
		}
	}
}

// A burst of other load fails no row, and hides no slowdown of two times.
func TestCompareTimes(t *testing.T) {
	// takes is a side that needs some seconds, and three times that in its first rounds.
	takes := func(seconds float64, slowRounds int) side {
		return func(context.Context) (sample, error) {
			slowRounds--
			if slowRounds >= 0 {
				return sample{rate: 1 / (3 * seconds)}, nil
			}
			return sample{rate: 1 / seconds}, nil
		}
	}
	for name, c := range map[string]struct {
		sides  []side
		rounds int
		passes bool
	}{
		"equal":  {[]side{takes(1, 0), takes(1, 0)}, 5, true},
		"burst":  {[]side{takes(1, 7), takes(1, 0)}, 15, true},
		"slower": {[]side{takes(2, 0), takes(1, 2)}, 25, false},
	} {
		f := &figures{Rounds: 5, Progress: func(string) {}}
		if err := f.compareTimes(t.Context(), name, slowdownLimit, []rival{{name: theRelease}}, c.sides); err != nil {
			t.Fatal(err)
		}
		if r := f.rows[0].json; r.Met() != c.passes || len(r.Rounds) != c.rounds {
			t.Errorf("%+v", r)
		}
	}
}
