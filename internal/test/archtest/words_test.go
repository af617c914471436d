// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"regexp"
	"testing"
)

// vagueActor matches words that hide the part of the system that acts.
var vagueActor = regexp.MustCompile(`(?i)\b(who|whoever|nobody|somebody|everybody)\b`)

// TestCommentsNameActors: comments name the mount, the server, the caller and so on.
func TestCommentsNameActors(t *testing.T) {
	for _, f := range files(t) {
		for _, group := range f.ast.Comments {
			for _, c := range group.List {
				for _, at := range vagueActor.FindAllStringIndex(c.Text, -1) {
					t.Errorf("%s: %q hides what acts; name the mount, the server, the caller ...", f.fset.Position(c.Pos()), c.Text[at[0]:at[1]])
				}
			}
		}
	}
}
