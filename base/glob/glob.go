// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package glob matches names with the patterns of fnmatch(3).
package glob

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// rawByte + b stands for a byte from 0x80 on that is not part of a character. These code points are
// for private use, so they have no case and are in no class.
const rawByte = 0x10ff00

// FirstChar returns the character at the start of a name, and its length.
func FirstChar(s []byte, isUTF8 bool) (rune, int) {
	if s[0] < utf8.RuneSelf {
		return rune(s[0]), 1
	}
	if c, n := utf8.DecodeRune(s); isUTF8 && n > 1 {
		return c, n
	}
	return rawByte + rune(s[0]), 1
}

// Chars splits a text into its characters.
func Chars(text string, isUTF8 bool) (list []rune) {
	for s := []byte(text); len(s) > 0; {
		c, n := FirstChar(s, isUTF8)
		list, s = append(list, c), s[n:]
	}
	return list
}

// Pattern is a pattern of fnmatch(3), in which slashes and leading dots are ordinary characters.
// Package path cannot match slashes or bytes, and knows no classes.
type Pattern struct {
	elements     []element
	fold, isUTF8 bool
}

// element is a character, one of the following, or a set.
type element struct {
	char rune
	set  *charSet
}

const (
	anyText rune = -1 - iota
	anyChar
	inSet
)

// charSet is an expression in brackets.
type charSet struct {
	negated bool
	ranges  [][2]rune
	classes []func(rune) bool
}

var classes = map[string]func(rune) bool{
	"alnum": isAlnum, "alpha": unicode.IsLetter, "cntrl": unicode.IsControl, "digit": isDigit, "graph": isGraph,
	"lower": unicode.IsLower, "print": unicode.IsGraphic, "space": unicode.IsSpace, "upper": unicode.IsUpper,
	"blank":  func(c rune) bool { return c == ' ' || c == '\t' },
	"punct":  func(c rune) bool { return isGraph(c) && !isAlnum(c) },
	"xdigit": func(c rune) bool { return strings.ContainsRune("0123456789abcdefABCDEF", c) },
}

func isDigit(c rune) bool { return '0' <= c && c <= '9' }
func isAlnum(c rune) bool { return unicode.IsLetter(c) || isDigit(c) }
func isGraph(c rune) bool { return unicode.IsGraphic(c) && !unicode.IsSpace(c) }

// Compile reads a pattern. With fold, the case of letters does not matter.
func Compile(pattern string, fold, isUTF8 bool) (*Pattern, error) {
	g := &Pattern{fold: fold, isUTF8: isUTF8}
	for p := Chars(pattern, isUTF8); len(p) > 0; {
		e := element{char: g.lower(p[0])}
		switch p = p[1:]; e.char {
		case '*':
			e.char = anyText
		case '?':
			e.char = anyChar
		case '\\':
			if len(p) == 0 {
				e = element{inSet, new(charSet)} // nothing matches
			} else {
				e.char, p = g.lower(p[0]), p[1:]
			}
		case '[':
			set, rest, err := g.compileSet(p)
			if err != nil {
				return nil, err
			}
			if set != nil {
				e, p = element{inSet, set}, rest
			}
		}
		g.elements = append(g.elements, e)
	}
	return g, nil
}

// compileSet reads what follows a bracket. Without a closing bracket there is no set.
func (g *Pattern) compileSet(p []rune) (_ *charSet, rest []rune, _ error) {
	set := new(charSet)
	if set.negated = len(p) > 0 && (p[0] == '!' || p[0] == '^'); set.negated {
		p = p[1:]
	}
	take := func() (c rune) {
		if p[0] == '\\' && len(p) > 1 {
			p = p[1:]
		}
		c, p = g.lower(p[0]), p[1:]
		return c
	}
	for isFirst := true; len(p) > 0; isFirst = false {
		if p[0] == ']' && !isFirst {
			return set, p[1:], nil
		}
		if name, ok := ClassName(p); ok {
			if classes[name] == nil {
				return nil, nil, fmt.Errorf("there is no class [:%s:]", name)
			}
			set.classes, p = append(set.classes, classes[name]), p[len(name)+4:]
			continue
		}
		low := take()
		high := low
		if len(p) > 1 && p[0] == '-' && p[1] != ']' {
			p = p[1:]
			high = take()
		}
		set.ranges = append(set.ranges, [2]rune{low, high})
	}
	return nil, nil, nil
}

// ClassName returns the name if p starts with [:NAME:].
func ClassName(p []rune) (name string, ok bool) {
	rest, isClass := strings.CutPrefix(string(p), "[:")
	name, _, ok = strings.Cut(rest, ":]")
	return name, isClass && ok && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz") == ""
}

func (g *Pattern) lower(c rune) rune {
	if g.fold {
		return unicode.ToLower(c)
	}
	return c
}

// Match reports whether all of s matches. It goes back only to the last star, so its time is
// at most the product of the two lengths.
func (g *Pattern) Match(s []byte) bool {
	at, star := 0, -1
	var afterStar []byte
	for len(s) > 0 {
		if at < len(g.elements) && g.elements[at].char == anyText {
			if at++; at == len(g.elements) {
				return true
			}
			star, afterStar = at, s
			continue
		}
		if c, n := FirstChar(s, g.isUTF8); at < len(g.elements) && g.accepts(&g.elements[at], c) {
			at, s = at+1, s[n:]
			continue
		}
		if star < 0 {
			return false
		}
		_, n := FirstChar(afterStar, g.isUTF8)
		afterStar = afterStar[n:]
		at, s = star, afterStar
	}
	return !slices.ContainsFunc(g.elements[at:], func(e element) bool { return e.char != anyText })
}

func (g *Pattern) accepts(e *element, c rune) bool {
	low := g.lower(c)
	if e.char != inSet {
		return e.char == low || e.char == anyChar
	}
	has := slices.ContainsFunc(e.set.ranges, func(r [2]rune) bool { return r[0] <= low && low <= r[1] }) ||
		slices.ContainsFunc(e.set.classes, func(is func(rune) bool) bool { return is(c) })
	return has != e.set.negated
}
