// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package glob

import (
	"strings"
	"testing"
)

func TestGlob(t *testing.T) {
	for _, c := range []struct {
		pattern, name    string
		asBytes, asChars bool
	}{
		{"?", "é", false, true}, {"??", "é", true, false}, {"?", "\xff", true, true}, {"\xfe", "\xff", false, false},
		{"\ufffd", "\xff", false, false}, {"*\xa9", "é", true, false}, {"[[:alpha:]]", "é", false, true},
		{"[!a]b", "éb", false, true}, {"a*b*c", "a/b.bc", true, true}, {"a*b", "abc", false, false},
		{`a\`, `a\`, false, false}, {`[\]]`, "]", true, true}, {"[a-]", "-", true, true}, {"**", "", true, true},
		{"[]", "[]", true, true}, {"", "a", false, false},
		{strings.Repeat("*a", 40) + "b", strings.Repeat("a", 255), false, false},
	} {
		for isUTF8, want := range map[bool]bool{false: c.asBytes, true: c.asChars} {
			if g, err := Compile(c.pattern, false, isUTF8); err != nil || g.Match([]byte(c.name)) != want {
				t.Errorf("%q and %q with UTF-8 %v: %v, want %v", c.pattern, c.name, isUTF8, err, want)
			}
		}
	}
}
