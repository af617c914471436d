// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"scoutfs/client/quota"
	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
)

func rulesOf(t *testing.T, lines ...string) []format.QuotaRule {
	t.Helper()
	rules, err := quota.ReadRules(strings.NewReader(strings.Join(lines, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return rules
}

func TestWarnHidden(t *testing.T) {
	for _, c := range []struct {
		what, greater, lesser string
		hides                 bool
	}{
		{"users and groups", "1 8,L,- 0,G,- 0,L,- D 9 -", "1 7,L,- 0,U,- 0,L,- D 9 -", true},
		{"one group", "2 8,L,- 5,G,S 0,L,- D 9 -", "1 7,L,- 0,U,- 0,L,- D 9 -", true},
		{"a second limit", "1 7,L,- 0,U,- 0,L,- D 9 -", "1 7,L,- 0,U,- 0,L,- D 5 -", true},
		{"an exception with too low a priority", "2 7,L,- 0,U,- 0,L,- D 9 -", "1 7,L,- 5,U,S 0,L,- D 99 -", true},
		{"an exception", "2 7,L,- 5,U,S 0,L,- D 99 -", "1 7,L,- 0,U,- 0,L,- D 9 -", false},
		{"two users", "1 8,L,- 6,U,S 0,L,- D 9 -", "1 7,L,- 5,U,S 0,L,- D 9 -", false},
		{"two operations", "1 8,L,- 0,U,- 0,L,- D 9 -", "1 7,L,- 0,U,- 0,L,- I 9 -", false},
		{"totals of the archive", "2 7702,L,- 3,L,- 0,G,- D 9 -", "2 7702,L,- 2,L,- 0,U,- D 9 -", false},
		{"one total of the archive", "2 7702,L,- 2,L,- 0,U,- D 9 -", "2 7702,L,- 2,L,- 0,U,- D 5 -", true},
		{"a project", "1 7,L,- 0,U,- 0,L,- D 9 -", "0 7703,L,- 3,L,- 5,P,S D 9 -", false},
	} {
		all := rulesOf(t, c.lesser, c.greater)
		for _, added := range [][]format.QuotaRule{all[:1], all[1:], all} {
			var out strings.Builder
			quota.WarnHidden(&out, added, all)
			warns := strings.Count(out.String(), fmt.Sprintf("'%s' hides the rule '%s'", c.greater, c.lesser)) == 1
			if warns != c.hides || !warns && out.Len() > 0 {
				t.Errorf("%s: %q", c.what, &out)
			}
		}
	}
}

// TestLimitsOfArchiveAllHold: a rule is hidden only by a greater one for the same kind of total.
func TestLimitsOfArchiveAllHold(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		f := n.file(top, "f", 0)
		n.ok(n.SetHidden(f, "scoutfs.hide.totl.archive.7702.2.1000", "20", 0))
		n.ok(n.SetHidden(f, "scoutfs.hide.totl.archive.7702.3.1000", "20", 0))
		n.ok(n.Commit())
		for _, step := range []struct {
			rule string
			want error
		}{
			{"2 7702,L,- 2,L,- 0,U,- D 10 -", syscall.EDQUOT},
			{"2 7702,L,- 3,L,- 0,G,- D 1T -", syscall.EDQUOT},
			{"9 7,L,- 0,U,- 0,L,- D 1T -", syscall.EDQUOT},
			{"3 7702,L,- 2,L,- 1000,U,S D 30 -", nil},
			{"3 7702,L,- 3,L,- 1000,G,S D 20 -", syscall.EDQUOT},
		} {
			n.ok(n.AddQuotaRule(rulesOf(t, step.rule)[0]))
			_, err := n.write(user, f, 0, 1)
			n.want(step.rule, err, step.want)
		}
	})
}
