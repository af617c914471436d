// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"strings"
	"testing"

	"scoutfs/format"
)

func TestRulesAsSaved(t *testing.T) {
	const text = "# users\n1 7,L,- 0,U,- 0,L,- D 1T - # each\n\n2\t7,L,- 0,G,- 0,L,- D 1.5gib -"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	for _, in := range []string{text, "\xef\xbb\xbf" + text, utf16, strings.ReplaceAll(text, "\n", "\r\n"),
		strings.ReplaceAll(text, "\n", "\r")} {
		if r, err := ReadRules(strings.NewReader(in)); err != nil || len(r) != 2 || r[0].Limit != 1<<40 ||
			r[1].Limit != 3<<29 {
			t.Errorf("%q: %+v, %v", in, r, err)
		}
	}
	for in, want := range map[string]string{utf16[2:]: "save them as UTF-8", text + "\nx": "line 5: "} {
		if _, err := ReadRules(strings.NewReader(in)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", in, err)
		}
	}
}

func TestTextRoundTrip(t *testing.T) {
	for _, text := range []string{"  7 13,L,- 15,U,S 0,P,S I 33 -", "255 0,G,- 0,G,- 18446744073709551615,L,- D 0 C"} {
		if r, err := ParseRule(text); err != nil || RuleText(&r) != text {
			t.Errorf("%q became %q: %v", text, RuleText(&r), err)
		}
	}
	if got, want := RuleText(&format.QuotaRule{Op: 9}), "  0 0,L,- 0,L,- 0,L,- ? 0 -"; got != want {
		t.Errorf("an unknown operation: %q, want %q", got, want)
	}
}
