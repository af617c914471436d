// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// maxAlternatives limits the patterns with braces that a review looks into.
const maxAlternatives = 64

// literal returns the only name that a pattern matches, if it has no wildcards.
func literal(pattern string) (name string, ok bool) {
	var b []byte
	for i := 0; i < len(pattern); i++ {
		if strings.IndexByte("*?[{", pattern[i]) >= 0 {
			return "", false
		}
		if pattern[i] == '\\' {
			if i++; i == len(pattern) {
				return "", false
			}
		}
		b = append(b, pattern[i])
	}
	return string(b), true
}

// alternatives returns the patterns without braces that a pattern stands for, or nil if there are
// too many.
func alternatives(pattern string) []string {
	list := []string{pattern}
	for i, steps := 0, 0; i < len(list); steps++ {
		if len(list) > maxAlternatives || steps > 4*maxAlternatives {
			return nil
		}
		if expanded := expandFirst(list[i]); expanded != nil {
			list = slices.Replace(list, i, i+1, expanded...)
		} else {
			i++
		}
	}
	return list
}

// expandFirst expands the first pair of braces. It returns nil if there is none.
func expandFirst(pattern string) (list []string) {
	var open, from, depth int
	inClass := false
	for i := 0; i < len(pattern); i++ {
		switch c := pattern[i]; {
		case c == '\\':
			i++
		case inClass || c == '[':
			inClass = c != ']'
		case c == '{':
			if depth++; depth == 1 {
				open, from = i, i+1
			}
		case depth == 1 && (c == ',' || c == '}'):
			list, from = append(list, pattern[from:i]), i+1
			if c == '}' {
				list = list[:min(len(list), maxAlternatives+1)]
				for j := range list {
					list[j] = pattern[:open] + list[j] + pattern[from:]
				}
				return list
			}
		case c == '}':
			depth--
		}
	}
	return nil
}

// impossible reports whether a pattern without braces needs a name that no file can have.
func impossible(pattern string) bool {
	return slices.ContainsFunc(strings.Split(pattern, "/"), func(part string) bool {
		name, ok := literal(part)
		return strings.Contains(part, "\x00") || ok && (name == "" || name == "." || name == ".." || len(name) > 255)
	})
}

// nameCovers reports whether pattern a surely matches all names that b matches. Neither has braces.
func nameCovers(a, b string) bool {
	if a == b || strings.Contains(a, "*") && strings.Count(a, "*")+min(strings.Count(a, "?"), 1) == len(a) {
		return true
	}
	if name, ok := literal(b); ok {
		return doublestar.MatchUnvalidated(a, name)
	}
	// Only the stars of a can match the wildcards of b then, and they match whatever those stand
	// for.
	return !strings.ContainsAny(a, `?[\`) && !strings.ContainsAny(b, `[\`) && doublestar.MatchUnvalidated(a, b)
}

// pathCovers reports whether all files at or below pattern b are surely at or below a. Neither has
// braces.
func pathCovers(a, b string) bool {
	as, bs := strings.Split(a, "/"), strings.Split(b, "/")
	i, j, retryA, retryB := 0, 0, -1, 0
	for i < len(as) {
		switch {
		case as[i] == "**":
			i++
			retryA, retryB = i, j
		case j == len(bs):
			return false
		case bs[j] != "**" && nameCovers(as[i], bs[j]):
			i, j = i+1, j+1
		case retryA < 0:
			return false
		default:
			retryB++
			i, j = retryA, retryB
		}
	}
	return true
}

// patterns is the path or the name of a rule, prepared for comparisons.
type patterns struct {
	text   string
	list   []string // the alternatives in text
	all    bool     // it matches every file
	covers func(a, b string) bool
}

func newPatterns(text string, covers func(a, b string) bool) patterns {
	p := patterns{text: text, list: alternatives(text), covers: covers}
	p.all = text == "" || p.coversOne("*")
	return p
}

func (p patterns) coversOne(b string) bool {
	return slices.ContainsFunc(p.list, func(a string) bool { return p.covers(a, b) })
}

// includes reports whether p surely matches all files that q matches.
func (p patterns) includes(q patterns) bool {
	return p.all || p.text == q.text ||
		!q.all && q.list != nil && !slices.ContainsFunc(q.list, func(b string) bool { return !p.coversOne(b) })
}
