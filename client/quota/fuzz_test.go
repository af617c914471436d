// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// Rules that are accepted are valid, and their text means the same rules.
func FuzzRead(f *testing.F) {
	f.Add("7 13,L,- 15,U,S 0,G,- I 33 -\r\n# comment\n255 0x10,P,S 0,L,- 0,L,- D 1.5TiB C # end")
	f.Add("\xff\xfe1\x00 \x00")
	f.Add("1 010,L,- 0,L,- 0,L,- D 99999999999p -")
	f.Fuzz(func(t *testing.T, text string) {
		rules, err := ReadRules(strings.NewReader(text))
		if err != nil {
			if !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.ERANGE) ||
				strings.Contains(err.Error(), "\n") {
				t.Fatalf("error %q", err)
			}
			return
		}
		var printed strings.Builder
		for _, r := range rules {
			if !r.Valid() {
				t.Fatalf("%+v is not valid", r)
			}
			printed.WriteString(RuleText(&r) + "\n")
		}
		if again, err := ReadRules(strings.NewReader(printed.String())); err != nil || !slices.Equal(again, rules) {
			t.Fatalf("%+v is printed as %q, which is %+v, %v", rules, &printed, again, err)
		}
	})
}
