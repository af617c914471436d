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
					t.Errorf("%s: %q hides what acts; name the mount, the server, the caller ...",
						f.fset.Position(c.Pos()), c.Text[at[0]:at[1]])
				}
			}
		}
	}
}

// bannedWords are the words for which the project uses another one. See doc/reference/glossary.md.
var bannedWords = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`(?i)\bmend(s|ed|ing)?\b`), `write "fix"`},
	{regexp.MustCompile(`(?i)\b(archived|released)\s+(data|blocks?|extents?|bytes|ranges?|pages?|parts?)\b`),
		`data that is not on the device is "offline"`},
	{regexp.MustCompile(`[,;]\s+else\b`), `write "otherwise"`},
	{regexp.MustCompile(`(?i)\b(daemon|process|command|program|supervisor)(e?s)?\s+((has|have|had)\s+)?(ends|ended)\b`),
		`a process "exits" or "finishes"`},
}

// TestOneWordForEachThing checks pages and comments. Messages are left out, since scripts may
// depend on those that a release has printed.
func TestOneWordForEachThing(t *testing.T) {
	check := func(where, text string) {
		for _, banned := range bannedWords {
			for _, found := range banned.pattern.FindAllString(text, -1) {
				t.Errorf("%s has %q: %s", where, found, banned.advice)
			}
		}
	}
	for name, text := range markdownPages(t) {
		check(name, text)
	}
	for _, f := range files(t) {
		for _, group := range f.ast.Comments {
			check(f.fset.Position(group.Pos()).String(), group.Text())
		}
	}
}
