// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lifecycle

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestTranscripts runs the files in testdata. The command "start" or "resume" makes a new machine,
// and each word of its input is an event. The output has a line for each event, with the new state
// and the actions.
func TestTranscripts(t *testing.T) {
	events := make(map[string]Event)
	for e := Terminate; e <= Finished; e++ {
		events[e.String()] = e
	}
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			m, known := map[string]Machine{"start": {}, "resume": Resumed()}[d.Cmd]
			if !known {
				d.Fatalf(t, "unknown command %s", d.Cmd)
			}
			var b strings.Builder
			for name := range strings.FieldsSeq(d.Input) {
				if events[name] == none {
					d.Fatalf(t, "unknown event %s", name)
				}
				var do []string
				for _, a := range m.Step(events[name]) {
					do = append(do, a.String())
				}
				line := fmt.Sprintf("%-14s -> %-12s  %s", name, m.State(), strings.Join(do, ", "))
				fmt.Fprintln(&b, strings.TrimSpace(line))
			}
			return b.String()
		})
	})
}
