// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var machine = Machine{CPU: "Chip", Cores: 2, Kernel: "6.18"}

const twoTables = `Text.
<!-- begin a -->
old a
<!-- end a -->
<!-- begin a-b -->
old a-b
<!-- end a-b -->
`

func TestWriteFigures(t *testing.T) {
	s := &Sheet{Machine: machine, Load: 0.2, Parts: []Part{
		{Name: "a", Rounds: 3, Sizes: "10 files", Rows: []Row{
			{
				What: "write", Value: 1.2, Unit: "times the rate of ext4", Detail: "6/s against 5/s",
				Rounds: []float64{1.2, 0.9, 1.4}, Goal: 1, AtLeast: true,
			},
			{What: "read", Value: 0.849, Unit: "times the rate of ext4", Goal: 0.85, AtLeast: true},
			{What: "a|b", Value: 12345, Unit: "ns", Goal: 1000},
		}},
		{Name: "a-b", Partial: true},
	}}
	want := strings.Replace(twoTables, "old a\n", `
Commit abc1234 was measured in 3 rounds on Chip, 2 cores, Linux 6.18. The load average before the
run was 0.2. Sizes: 10 files.

| measurement | result | range of the rounds | goal |
|---|---|---|---|
| write | 1.20 times the rate of ext4 (6/s against 5/s) | 0.90 to 1.40 | at least 1 |
| read | 0.8490 times the rate of ext4 | measured once | at least 0.85: **missed** |
| a\|b | 12,300 ns | measured once | at most 1,000: **missed** |

`, 1)
	for _, page := range []string{twoTables, want} {
		got, written, err := WriteFigures(page, s, "abc1234")
		if diff := cmp.Diff(want, got); diff != "" || err != nil || !slices.Equal(written, []string{"a"}) {
			t.Errorf("wrote %v, %v:\n%s", written, err, diff)
		}
	}
}

func TestBrokenMarkers(t *testing.T) {
	const begin, end = "<!-- begin a -->\n", "<!-- end a -->\n"
	for _, page := range []string{"", begin, end, end + begin, begin + end + begin + end} {
		if got, _, err := WriteFigures(page, &Sheet{Parts: []Part{{Name: "a"}}}, "abc1234"); err == nil {
			t.Errorf("%q became %q", page, got)
		}
	}
}

const passed = `=== RUN   TestA
    a_test.go:12: campaign: storms: seed 7, 3 rounds, 1.50 seeds a second
    a_test.go:13: campaign: other: 1
--- PASS: TestA (1.00s)
    --- PASS: TestA/one (1.00s)
PASS
`

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name, output string
		status       int
		want         string // empty: the campaign has not run
	}{
		{"pass", passed, 0, "1 test passed"},
		{"skipped subtest", passed + "    --- SKIP: TestA/two (0.00s)\n", 0, "1 test passed, 1 skipped"},
		{"exit status", passed, 1, "**failed**"},
		{"lost exit status", passed + "--- FAIL: TestB (0.00s)\n", 0, "**failed**: TestB"},
		{"failed package", passed + "FAIL\tscoutfs/b [build failed]\n", 0, "**failed**"},
		{"timeout", "panic: test timed out after 1m0s\n", 2, "**failed**"},
		{"skipped", "--- SKIP: TestA (0.00s)\nPASS\n", 0, ""},
		{"no such test", "testing: warning: no tests to run\nPASS\n", 0, ""},
		{"no report", "--- PASS: TestA (0.00s)\nPASS\n", 0, ""},
	} {
		run := &Campaign{Output: c.output, Status: c.status, Report: regexp.MustCompile("^storms")}
		_, got, ok, err := run.Judge()
		if got != c.want || ok != strings.Contains(c.want, "passed") || errors.Is(err, ErrNotRun) != (c.want == "") {
			t.Errorf("%s: %q, %v, %v; want %q", c.name, got, ok, err, c.want)
		}
	}
}

// TestWriteCampaign: a run replaces its own row and no other, and a failure replaces a pass.
func TestWriteCampaign(t *testing.T) {
	page := "<!-- begin long runs -->\nNo campaign has run.\n<!-- end long runs -->\n"
	for _, c := range []Campaign{
		{Name: "storm", Output: passed, Commit: "1111111"},
		{Name: "storm-2", Output: passed, Commit: "1111111", Settings: "SEED=7", Report: regexp.MustCompile(".")},
		{Name: "storm", Output: passed, Commit: "2222222", Status: 1},
	} {
		c.Machine = machine
		var err error
		if page, err = WriteCampaign(page, &c); err != nil {
			t.Fatal(err)
		}
	}
	want := strings.ReplaceAll(`<!-- begin long runs -->

| campaign | settings | what the tests report | result | commit | machine |
|---|---|---|---|---|---|
| 'storm' | none |  | **failed** | 2222222 | Chip, 2 cores, Linux 6.18 |
| 'storm-2' | 'SEED=7' | storms: seed 7, 3 rounds<br>other: 1 | 1 test passed | 1111111 | Chip, 2 cores, Linux 6.18 |

<!-- end long runs -->
`, "'", "`")
	if diff := cmp.Diff(want, page); diff != "" {
		t.Error(diff)
	}
}

func TestFigureWithoutGoal(t *testing.T) {
	if got := (&Row{Value: 0.02, AtLeast: true}).goal(); got != "none" {
		t.Errorf("a least value of 0 is shown as %q", got)
	}
	if got := (&Row{}).goal(); got != "at most 0" {
		t.Errorf("a greatest value of 0 is shown as %q", got)
	}
}
