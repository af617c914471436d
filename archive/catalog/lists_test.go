// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/tests/rig/testenv"
)

// wholeSummary is a summary as releases up to 0.3 decode it.
type wholeSummary struct {
	Summary
	Live    map[string]map[string]int64
	Covered map[string][]string
}

func (s *wholeSummary) lines() (list []string) {
	for name, live := range s.Live {
		for id, bytes := range live {
			list = append(list, fmt.Sprint(destination.Place{Destination: container.Unalias(name), Object: id}, bytes))
		}
	}
	for name, ids := range s.Covered {
		for _, id := range ids {
			list = append(list, fmt.Sprint(destination.Place{Destination: name, Object: id}))
		}
	}
	slices.Sort(list)
	return list
}

func streamedLines(r io.Reader) (sum *Summary, list []string, err error) {
	sum, err = decodeSummary(r, "", visitor{
		Live:    func(at destination.Place, bytes int64) { list = append(list, fmt.Sprint(at, bytes)) },
		Covered: func(at destination.Place, _ *Summary) { list = append(list, fmt.Sprint(at)) },
	})
	slices.Sort(list)
	return sum, list, err
}

// Each text differs from a good summary in one byte, or is cut off.
func TestSummaryAgreesWithPackageJSON(t *testing.T) {
	testenv.Slow(t)
	var ours bytes.Buffer
	err := EncodeSummary(&ours, &Summary{Generation: 1, Policy: "a = \"}\\\"\n", Unreadable: []Range{{2, 3}}}, Lists{
		Live: map[string]iter.Seq2[string, int64]{
			"a+segments": maps.All(map[string]int64{"x": 120, "ü\"<": 0}), "bb": maps.All(map[string]int64{}),
		},
		Covered: map[string]iter.Seq[string]{"a": slices.Values([]string{"x", "\\"}), "bb": slices.Values([]string{})},
	})
	_, list, readErr := streamedLines(bytes.NewReader(ours.Bytes()))
	if err != nil || readErr != nil || len(list) != 4 {
		t.Fatalf("%s gives %q, %v, %v", &ours, list, err, readErr)
	}
	const other = ` { "covered" : {"a":null}, "live":{"a":{"x" : 9223372036854775807 }}, "later":[{}], "fsid":"01" } `
	for _, good := range []string{ours.String(), other} {
		for i := range good {
			compareWithJSON(t, good[:i])
			for _, c := range append(strings.Split(`"\{}[],: 09-.n`, ""), "", "\x00", "\xff") {
				compareWithJSON(t, good[:i]+c+good[i+1:])
			}
			broken := io.MultiReader(strings.NewReader(good[:i]), iotest.ErrReader(io.ErrUnexpectedEOF))
			if _, _, err := streamedLines(broken); err != io.ErrUnexpectedEOF {
				t.Fatalf("a transfer that breaks off gives %v", err)
			}
		}
	}
}

func compareWithJSON(t *testing.T, text string) {
	t.Helper()
	var want wholeSummary
	sum, list, err := streamedLines(strings.NewReader(text))
	if json.Unmarshal([]byte(text), &want) != nil || !want.IsValid() {
		if !errors.Is(err, container.ErrDamaged) {
			t.Fatalf("%q gives %v", text, err)
		}
		return
	}
	if err != nil || !slices.Equal(list, want.lines()) || len(sum.covers) != len(want.Covered) ||
		sum.Policy != want.Policy || sum.Seq != want.Seq || !slices.Equal(sum.Unreadable, want.Unreadable) {
		t.Fatalf("%q gives %+v, %q, %v", text, sum, list, err)
	}
}
