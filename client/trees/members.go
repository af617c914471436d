// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"scoutfs/base/glob"
)

// Exclusions are the patterns of tar's --exclude.
type Exclusions struct {
	IsUTF8 bool // a wildcard matches a character, and not a byte

	patterns []*glob.Pattern
}

// Add adds a pattern. It matches any run of whole components of a name, and its wildcards also
// match slashes.
func (x *Exclusions) Add(pattern string) error {
	p, err := glob.Compile(pattern, false, x.IsUTF8)
	if err == nil {
		x.patterns = append(x.patterns, p)
	}
	return err
}

func (x *Exclusions) match(path string) bool {
	name := []byte(path)
	for start := range name {
		if start > 0 && (name[start-1] != '/' || name[start] == '/') {
			continue
		}
		for end := start + 1; end <= len(name); end++ {
			isBoundary := end == len(name) || name[end] == '/'
			matches := func(p *glob.Pattern) bool { return p.Match(name[start:end]) }
			if isBoundary && slices.ContainsFunc(x.patterns, matches) {
				return true
			}
		}
	}
	return false
}

// wanted has the names of the members that a user asks for, and whether the stream has had each.
// Without names all members are wanted.
type wanted map[string]bool

func trimSlashes(name string) string { return cmp.Or(strings.TrimRight(name, "/"), name) }

func wantedOf(names []string) wanted {
	w := wanted{}
	for _, name := range names {
		w[trimSlashes(name)] = false
	}
	return w
}

// has reports whether a member or one of its directories has a wanted name, and notes that.
func (w wanted) has(member string) bool {
	isWanted := len(w) == 0
	for name := member; len(w) > 0 && name != ""; name, _ = split(name) {
		if _, ok := w[name]; ok {
			w[name] = true
			isWanted = true
		}
	}
	return isWanted
}

// reportMissing fails for each name that the stream has not had.
func (w wanted) reportMissing(names []string, o Observer) {
	for _, name := range names {
		if w[trimSlashes(name)] {
			continue
		}
		why := "the stream has no such member"
		if strings.ContainsAny(name, "*?[") {
			why += ", and names are not patterns"
		}
		o.Failed(cannot("extract", name, errors.New(why)))
	}
}

// strip removes the first n components of a name. It returns "" if none remains.
func strip(name string, n int) string {
	if n == 0 {
		return cmp.Or(name, ".")
	}
	for ; n > 0 && name != ""; n-- {
		_, name, _ = strings.Cut(strings.TrimLeft(name, "/"), "/")
	}
	return strings.TrimLeft(name, "/")
}
