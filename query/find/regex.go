// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"scoutfs/base/glob"
)

// syntax says which operators of a regular expression need a backslash.
type syntax int

const (
	emacs     syntax = iota // the default of GNU find; a dot does not match a newline
	findutils               // the same, but it does
	basic
	extended
)

// operators returns the characters that are operators as they are, and those that are operators
// after a backslash.
func (s syntax) operators() (bare, escaped string) {
	switch s {
	case emacs, findutils:
		return ".*^$+?", "()|{}"
	case basic:
		return ".*^$", "()|{}+?"
	}
	return ".*^$()|{}+?", ""
}

func (p *parser) regexType(arg string) (test, error) {
	switch arg {
	case "emacs":
		p.syntax = emacs
	case "findutils-default":
		p.syntax = findutils
	case "posix-basic", "grep", "sed", "ed":
		p.syntax = basic
	case "posix-extended", "posix-egrep", "egrep":
		p.syntax = extended
	default:
		return nil, errors.New("it must be emacs, posix-basic or posix-extended")
	}
	return always, nil
}

func (p *parser) regex(arg string, fold bool) (test, error) {
	text, err := p.syntax.translate(glob.Chars(arg, p.o.UTF8))
	if err != nil {
		return nil, err
	}
	if p.syntax != emacs {
		text = "(?s)" + text
	}
	if fold {
		text = "(?i)" + text
	}
	if _, err := regexp.Compile(text); err != nil { // the brackets below could complete a faulty one
		return nil, err
	}
	re, err := regexp.Compile(`^(?:` + text + `)$`)
	return func(s *subject) bool {
		path := s.wholePath()
		if !slices.ContainsFunc(path, func(b byte) bool { return b >= utf8.RuneSelf }) {
			return re.Match(path)
		}
		for s.scratch = s.scratch[:0]; len(path) > 0; {
			c, n := glob.FirstChar(path, p.o.UTF8)
			s.scratch, path = utf8.AppendRune(s.scratch, c), path[n:]
		}
		return re.Match(s.scratch)
	}, err
}

// translate returns an expression in the syntax of package regexp.
func (s syntax) translate(p []rune) (string, error) {
	bare, escaped := s.operators()
	var out strings.Builder
	for atStart := true; len(p) > 0; {
		c, isEscaped := p[0], p[0] == '\\'
		p = p[1:]
		if isEscaped {
			if len(p) == 0 {
				return "", errors.New("it has a backslash at its end")
			}
			c, p = p[0], p[1:]
		}
		isOperator := !isEscaped && strings.ContainsRune(bare, c) || isEscaped && strings.ContainsRune(escaped, c)
		if isOperator && s != extended {
			isOperator = isInPlace(c, atStart, string(p))
		}
		switch {
		case isOperator && c == '{' && len(p) > 0 && p[0] == ',':
			out.WriteString("{0")
		case isOperator:
			out.WriteRune(c)
		case isEscaped && '1' <= c && c <= '9':
			return "", errors.New("back references are not offered: pipe the output into grep")
		case isEscaped && strings.ContainsRune("<>`'", c):
			return "", fmt.Errorf(`\%c is not offered: use \b, ^ or $`, c)
		case isEscaped && strings.ContainsRune("wWsSbB", c):
			out.WriteString(`\` + string(c))
		case !isEscaped && c == '[':
			var err error
			if p, err = translateSet(&out, p); err != nil {
				return "", err
			}
		default:
			out.WriteString(regexp.QuoteMeta(string(c)))
		}
		atStart = isOperator && strings.ContainsRune("(|^", c)
	}
	return out.String(), nil
}

// isInPlace reports whether an operator stands where the older syntaxes take it for one.
func isInPlace(c rune, atStart bool, rest string) bool {
	switch c {
	case '^':
		return atStart
	case '$':
		return rest == "" || strings.HasPrefix(rest, `\)`) || strings.HasPrefix(rest, `\|`)
	case '*', '+', '?':
		return !atStart
	}
	return true
}

// translateSet copies what follows a bracket, where a backslash is an ordinary character.
func translateSet(out *strings.Builder, p []rune) (rest []rune, _ error) {
	out.WriteByte('[')
	if len(p) > 0 && p[0] == '^' {
		out.WriteByte('^')
		p = p[1:]
	}
	for isFirst := true; len(p) > 0; isFirst = false {
		name, isClass := glob.ClassName(p)
		switch {
		case p[0] == ']' && !isFirst:
			out.WriteByte(']')
			return p[1:], nil
		case isClass:
			out.WriteString("[:" + name + ":]")
			p = p[len(name)+4:]
		default:
			out.WriteString(regexp.QuoteMeta(string(p[0])))
			p = p[1:]
		}
	}
	return nil, errors.New("there is a '[' without a ']'")
}
