// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode"
)

var (
	// citation is how comments and pages name a page below doc, or one of its headings.
	citation = regexp.MustCompile(`\b(doc/[\w/-]+\.md)(?:#([\p{L}\p{N}_-]+))?`)

	// pageLink is a link of Markdown to a page or a heading, relative to the page that has it.
	pageLink = regexp.MustCompile(`\]\(([\w./-]+\.md|)(?:#([^)\s]+))?\)`)

	heading   = regexp.MustCompile(`^ {0,3}#{1,6}[ \t]+(.*?)(?:[ \t]+#+)?[ \t]*$`)
	codeFence = regexp.MustCompile("^ {0,3}(```|~~~)")
	textLink  = regexp.MustCompile(`!?\[([^\]]*)\]\([^)]*\)`)
)

// TestAnchors checks that every page and heading that a comment or a page refers to exists.
func TestAnchors(t *testing.T) {
	pages := markdownPages(t)
	anchors := map[string]map[string]bool{}
	for name, text := range pages {
		anchors[name] = headingAnchors(text)
	}
	check := func(from, page, anchor string) {
		t.Helper()
		if anchors[page] == nil {
			t.Errorf("%s cites %s#%s, but there is no such page", from, page, anchor)
		} else if anchor != "" && !anchors[page][anchor] {
			t.Errorf("%s cites %s#%s, but the page has no heading with that anchor", from, page, anchor)
		}
	}
	for _, f := range files(t) {
		for _, group := range f.ast.Comments {
			for _, c := range group.List {
				for _, m := range citation.FindAllStringSubmatch(c.Text, -1) {
					check(f.fset.Position(c.Pos()).String(), m[1], m[2])
				}
			}
		}
	}
	for name, text := range pages {
		for _, m := range citation.FindAllStringSubmatch(text, -1) {
			check(name, m[1], m[2])
		}
		for _, m := range pageLink.FindAllStringSubmatch(text, -1) {
			page := name
			if m[1] != "" {
				page = path.Join(path.Dir(name), m[1])
			}
			check(name, page, m[2])
		}
	}
}

// markdownPages returns the text of the project's pages, by their paths from the root of the
// repository.
func markdownPages(t *testing.T) map[string]string {
	t.Helper()
	names, err := filepath.Glob(root + "/doc/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages := map[string]string{}
	names = append(names, root+"/doc/README.md", root+"/README.md", root+"/CHANGELOG.md", root+"/CONTRIBUTING.md",
		root+"/tests/testdata/releases/README.md")
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		rel, err := filepath.Rel(root, name)
		if err != nil {
			t.Fatal(err)
		}
		pages[filepath.ToSlash(rel)] = string(text)
	}
	return pages
}

// headingAnchors returns the anchors that GitHub gives the headings of a page. A
// repeated heading gets -1, -2 and so on appended.
func headingAnchors(text string) map[string]bool {
	anchors := map[string]bool{}
	seen := map[string]int{}
	fence := ""
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\r\n")
		if m := codeFence.FindStringSubmatch(line); m != nil && (fence == "" || fence == m[1]) {
			if fence == "" {
				fence = m[1]
			} else {
				fence = ""
			}
			continue
		}
		m := heading.FindStringSubmatch(line)
		if fence != "" || m == nil {
			continue
		}
		s := slug(m[1])
		if n := seen[s]; n > 0 {
			anchors[s+"-"+strconv.Itoa(n)] = true
		} else {
			anchors[s] = true
		}
		seen[s]++
	}
	return anchors
}

// slug returns the anchor of a heading: its text in lower case, without punctuation and
// with a hyphen for each space.
func slug(title string) string {
	title = textLink.ReplaceAllString(title, "$1")
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsNumber(r), unicode.IsMark(r):
			return unicode.ToLower(r)
		}
		return -1
	}, title)
}

func TestHeadingAnchors(t *testing.T) {
	page := "# The format\n## Keys: `zone`, type & more\n```\n# a comment\n```\n## Log trees\n### Log trees ##\n" +
		"## [Btree](x.md) blocks\n## snake_case v1/v2\n#tag\n## Log trees\n"
	got := headingAnchors(page)
	want := []string{
		"the-format",
		"keys-zone-type--more", "log-trees", "log-trees-1", "btree-blocks", "snake_case-v1v2", "log-trees-2",
	}
	for _, a := range want {
		if !got[a] {
			t.Errorf("anchor %q is missing", a)
		}
	}
	if len(got) != len(want) {
		t.Errorf("got %d anchors, want %d: %v", len(got), len(want), got)
	}
}
