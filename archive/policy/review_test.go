// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"strings"
	"testing"
)

func TestReview(t *testing.T) {
	const (
		places = "[destinations]\na = '/a'\nb = '/ab'\n"
		both   = "copies = [{ to = 'a' }, { to = 'b' }]"
		none   = "no_archive = true"
	)
	rules := func(list ...string) string {
		return "[[rule]]\n" + strings.ReplaceAll(strings.Join(list, "\n[[rule]]\n"), "; ", "\n") + "\n"
	}
	before := func(list ...string) string { return places + rules(append(list, both)...) }
	two := func(first, second string) string { return before(first+"; "+none, second+"; "+both) }
	at := func(a, b string) string { return "[destinations]\na = '" + a + "'\nb = '" + b + "'\n" + rules(both) }
	const shadowed = "mistake: rule 2 can never apply, because rule 1"
	cases := map[string][]string{
		before():                      nil,
		New([]string{"/a", "s3://b"}): nil,

		before(
			"path = '/mnt/v/hot/'; " + both): {`mistake: rule 1: the path "/mnt/v/hot/" begins with the mount point`},
		before("path = 'mnt/v/hot'; " + both): {`warning: rule 1: the path "mnt/v/hot" begins`},
		before("path = '/mnt/v2'; " + both):   nil,
		before("path = '{a,/b}'; " + both):    {`mistake: rule 1: the path "/b" can never match`},
		before("name = '..'; " + none):        {`mistake: rule 1: the name ".." can never match`},
		before("path = '*/*'; " + none):       nil,
		before("name = '*.*'; " + none):       nil,

		before("path = ''; name = '*.o'; " + none):  {`mistake: rule 1: path = "" matches every file`},
		before("path = '/'; name = '*.o'; " + none): {`warning: rule 1: path = "/" matches every file`},

		before("min_size = 2; max_size = 1; " + both):     {"mistake: rule 1 can never apply, because min_size"},
		before("min_age = '2d'; max_age = '1d'; " + both): {"mistake: rule 1 can never apply, because min_age"},

		before("name = '" + strings.Repeat("{a,b}", 7) + "'; " + both): {"warning: rule 1: the braces"},

		two("path = 'a'", "path = '/a/b*'"):               {shadowed},
		two("path = 'h/*/t'", "path = 'h/{x,y?}/t/u'"):    {shadowed},
		two("path = '**/t'", "path = 'a/**/t'"):           {shadowed},
		two("name = '*.gz'", "name = '*.tar.gz'"):         {shadowed},
		two("max_size = 9", "max_size = 5; user = 7"):     {shadowed},
		two("user = 7", "user = 7; min_age = '1d'"):       {shadowed},
		two("path = 'a'", "path = 'ab'"):                  nil,
		two("path = 'a/b'", "path = 'a'"):                 nil,
		two("path = 'a/*/c'", "path = 'a/**/c'"):          nil,
		two("path = 'a'", "path = '{a,b}'"):               nil,
		two("name = 'a?'", "name = 'a*'"):                 nil,
		two("path = 'a'; user = 7", "path = 'a/b'"):       nil,
		two("max_size = 5", "min_size = 5; max_size = 6"): nil,

		places + rules(none):                {"mistake: no rule that can apply"},
		places + rules("path = 'a'; "+both): nil,
		places + rules("path = 'a'; "+none): nil,
		places + rules("path = 'a'; no_release = true; copies = [{ to = 'b' }]"): {
			"warning: the default rule has a single copy", "warning: no rule uses destination a"},

		before("path = 'a'; copies = [{ to = 'b' }]"):                    {"warning: rule 1 has a single copy"},
		before("path = 'a'; no_release = true; copies = [{ to = 'b' }]"): nil,
		before() + "[maintenance]\ndump_every = '0'":                     {"warning: dump_every"},

		before() + "[maintenance]\nkeep_deleted = '6m'": {
			"warning: keep_deleted is 6m", "warning: maintenance.keep_deleted: '6m'"},
		before() + "[maintenance]\nkeep_deleted = '47h'": {"warning: keep_deleted is 47h"},
		before() + "[maintenance]\nkeep_deleted = '2d'":  nil,
		at("/a", "s3://b?lock=47h"):                      {"warning: the lock of destination b is 47h"},
		at("/a?lock=6m", "s3://b?lock=2d"):               nil,

		before("path = 'a'; keep_deleted = '47h'; " + both):   {"warning: rule 1: keep_deleted is 47h"},
		before("path = 'a'; keep_deleted = '2d'; " + both):    nil,
		before("path = 'a'; release_after = '6min'; " + both): {"warning: rule 1: release_after is 6m"},
		before("path = 'a'; release_after = '25h'; " + both):  nil,

		before("path = 'a'; release_after = '9d'; "+both) + "[maintenance]\ndump_every = '0'": {
			"warning: dump_every", "warning: rule 1: no regular dump"},

		at("/a", "s3://b?lock=9d") + "[maintenance]\ndump_every = '0'": {"warning: dump_every", "warning: no regular"},

		at("/a", "//a/."):                                          {"mistake: destinations a and b have the same"},
		at("/a/b", "/a/"):                                          {"mistake: destination a is inside destination b"},
		at("s3://b/p/?class=GLACIER", "s3://b/p"):                  {"mistake: destinations a and b have the same"},
		at("s3://b", "s3://b/p"):                                   {"mistake: destination b is inside destination a"},
		at("s3://b?endpoint=http://x", "s3://b?endpoint=http://y"): nil,
	}
	for _, condition := range []string{`path = ""`, `path = "/"`, `path = "."`, `path = "*"`, `path = "**"`,
		`path = ".."`, `path = "**/*"`, `path = "{a,*}"`, `path = "a/.."`,
		`name = ""`, `name = "*"`, `name = "?*"`, `user = ""`} {
		cases[before(condition+"; "+none)] = []string{"mistake: rule 1: " + condition + " matches every file", shadowed,
			"mistake: no rule that can apply"}
	}
	for text, want := range cases {
		p, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(text, err)
		}
		got := p.Review("/mnt/v/")
		ok := len(got) == len(want)
		for i, f := range got {
			kind := map[bool]string{true: "warning: ", false: "mistake: "}[f.Warning]
			ok = ok && strings.HasPrefix(kind+f.Text, want[i])
		}
		if !ok {
			t.Errorf("%s\ngot %+v, want %q", text, got, want)
		}
	}
}

func TestTop(t *testing.T) {
	for pattern, want := range map[string]string{
		"": "", "/": "", "/a//b/": "a/b", "a/b*/c": "a", "**/a": "", "a/{b/c,d}": "a", "a/[b]": "a", `a\*/b/?`: "a*/b",
	} {
		if got := (&Rule{Path: pattern}).Top(); got != want {
			t.Errorf("%q has the top %q, want %q", pattern, got, want)
		}
	}
}

// TestDeepPaths would not finish if matching tried each way to divide a path among the ** of a
// pattern.
func TestDeepPaths(t *testing.T) {
	p, err := load("[destinations]\na = '/a'\n[[rule]]\nno_archive = true\n" +
		"path = '**/a*/**/*a/**/{a*,b}/**/*a*a*/**/end'")
	if err != nil {
		t.Fatal(err)
	}
	for _, deep := range []string{strings.Repeat("aaaaa/", 10_000), strings.Repeat(strings.Repeat("a", 255)+"/", 256)} {
		if p.Match(&File{Path: deep + "other"}).Nr != 0 || p.Match(&File{Path: deep + "end/f"}).Nr == 0 {
			t.Errorf("the wrong rule applies below %.20s", deep)
		}
	}
}
