// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"os/exec"
	"strings"
	"testing"
)

// TestCampaignVerdict checks that a campaign passes only if tests have run and none has failed.
func TestCampaignVerdict(t *testing.T) {
	const passed = `=== RUN   TestA
    a_test.go:12: campaign: storms: seed 7
    a_test.go:13: campaign: other: 1
--- PASS: TestA (1.00s)
    --- PASS: TestA/one (1.00s)
PASS
`
	const report = "storms: seed 7\n"
	const notRun = "NOT RUN: no test has run to its end"
	for _, c := range []struct{ name, output, status, want string }{
		{"pass", passed, "0", report + "1 passed, 0 skipped"},
		{"many seeds", strings.Repeat(passed, 9), "0", strings.Repeat(report, 8) + "and 1 more\n9 passed, 0 skipped"},
		{"skipped subtest", passed + "    --- SKIP: TestA/two (0.00s)\n", "0", report + "1 passed, 1 skipped"},
		{"exit status", passed, "1", report + "FAILED"},
		{"lost exit status", passed + "--- FAIL: TestB (0.00s)\n", "0", report + "FAILED TestB"},
		{"failed package", passed + "FAIL\tscoutfs/b [build failed]\n", "0", report + "FAILED"},
		{"timeout", "panic: test timed out after 1m0s\n", "2", "FAILED"},
		{"skipped", "--- SKIP: TestA (0.00s)\nPASS\n", "0", notRun},
		{"no such test", "testing: warning: no tests to run\nPASS\n", "0", notRun},
		{"no report", "--- PASS: TestA (0.00s)\nPASS\n", "0", notRun},
	} {
		cmd := exec.Command("../../scripts/ci/campaign-verdict", c.status, "^storms")
		cmd.Stdin = strings.NewReader(c.output)
		got, err := cmd.CombinedOutput()
		if string(got) != c.want+"\n" || (err == nil) != strings.Contains(c.want, "passed") {
			t.Errorf("%s: %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}
