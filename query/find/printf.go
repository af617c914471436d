// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/host/owners"
)

// field appends a part of the output of -printf.
type field func(b []byte, s *subject) []byte

func literal(text string) field {
	return func(b []byte, _ *subject) []byte { return append(b, text...) }
}

func decimal(of func(*subject) uint64) field {
	return func(b []byte, s *subject) []byte { return strconv.AppendUint(b, of(s), 10) }
}

func (p *parser) printf(format string) (test, error) {
	p.hasAction, p.hasText = true, true
	// The groups are the flags, the width, the precision and the name of a directive.
	tokens := regexp.MustCompile(`(?s)%([-+ #0]*)(\d*)(\.\d*)?(\{\w*\}|[ABCT].|.?)|\\(?:[0-7]{1,3}|.?)|[^%\\]+`)
	var fields []field
	for _, m := range tokens.FindAllStringSubmatch(format, -1) {
		if m[0] == `\c` {
			break
		}
		f := literal(unescape(m[0]))
		if m[0][0] == '%' {
			var err error
			if f, err = p.directive(m[4]); err != nil {
				return nil, err
			}
			if f, err = padded(f, m[1], m[2], m[3], m[4]); err != nil {
				return nil, err
			}
		}
		fields = append(fields, f)
	}
	return func(s *subject) bool {
		for _, f := range fields {
			s.out = f(s.out, s)
		}
		return true
	}, nil
}

// unescape returns the byte of an escape sequence. Other text stays as it is.
func unescape(token string) string {
	if len(token) < 2 || token[0] != '\\' {
		return token
	}
	if n, err := strconv.ParseUint(token[1:], 8, 9); err == nil {
		return string([]byte{byte(n)})
	}
	if at := strings.IndexByte(`abfnrtv\`, token[1]); at >= 0 {
		return "\a\b\f\n\r\t\v\\"[at : at+1]
	}
	return token
}

// padded applies the flags, the width and the precision. As in GNU find, only %d and %m count as
// numbers.
func padded(f field, flags, width, precision, name string) (field, error) {
	if flags+width+precision == "" {
		return f, nil
	}
	least, errWidth := strconv.ParseUint("0"+width, 10, 16)
	most, errPrecision := strconv.ParseUint("0"+strings.TrimPrefix(precision, "."), 10, 16)
	switch {
	case errWidth != nil || errPrecision != nil:
		return nil, errors.New("a width must be below 65536")
	case name == "d":
		return func(b []byte, s *subject) []byte {
			return fmt.Appendf(b, "%"+flags+width+precision+"d", s.Depth())
		}, nil
	case name == "m":
		verb := "%" + strings.NewReplacer("+", "", " ", "").Replace(flags) + width + precision + "o"
		return func(b []byte, s *subject) []byte { return fmt.Appendf(b, verb, s.Mode&0o7777) }, nil
	}
	spaces, isLeft := bytes.Repeat([]byte{' '}, int(least)), strings.Contains(flags, "-")
	return func(b []byte, s *subject) []byte {
		start := len(b)
		b = f(b, s)
		if precision != "" {
			b = b[:min(len(b), start+int(most))]
		}
		fill := spaces[min(len(b)-start, len(spaces)):]
		if isLeft {
			return append(b, fill...)
		}
		return slices.Insert(b, start, fill...)
	}, nil
}

// name is a field whose text a user has chosen.
func (c *Command) name(of func(*subject) []byte) field {
	return func(b []byte, s *subject) []byte {
		if c.o.Quote {
			return append(b, text.SafeName(string(of(s)))...)
		}
		return append(b, of(s)...)
	}
}

var numbers = map[string]func(*subject) uint64{
	"b":         func(s *subject) uint64 { return 8 * s.Blocks() },
	"d":         func(s *subject) uint64 { return uint64(s.Depth()) },
	"D":         func(s *subject) uint64 { return s.q.Dev },
	"G":         gidOf,
	"i":         func(s *subject) uint64 { return uint64(s.Ino) },
	"k":         func(s *subject) uint64 { return 4 * s.Blocks() },
	"n":         func(s *subject) uint64 { return uint64(s.Nlink) },
	"s":         func(s *subject) uint64 { return s.Length() },
	"U":         uidOf,
	"{project}": func(s *subject) uint64 { return s.Proj },
	"{online}":  func(s *subject) uint64 { return s.OnlineBytes() },
	"{offline}": func(s *subject) uint64 { return s.OfflineBytes() },
}

var names = map[string]func(*subject) []byte{
	"f": (*subject).base,
	"h": (*subject).leading,
	"H": func(s *subject) []byte { return s.wholePath()[:len(s.Root.Path)] },
	"l": (*subject).target,
	"p": (*subject).wholePath,
	"P": func(s *subject) []byte { return bytes.TrimPrefix(s.wholePath()[len(s.Root.Path):], []byte("/")) },
}

func (p *parser) directive(name string) (field, error) {
	if of := numbers[name]; of != nil {
		return decimal(of), nil
	}
	if of := names[name]; of != nil {
		return p.name(of), nil
	}
	switch name {
	case "%":
		return literal("%"), nil
	case "u":
		return ownerName(owners.Users, uidOf), nil
	case "g":
		return ownerName(owners.Groups, gidOf), nil
	case "m":
		return func(b []byte, s *subject) []byte { return strconv.AppendUint(b, uint64(s.Mode&0o7777), 8) }, nil
	case "M":
		return appendMode, nil
	case "y":
		return func(b []byte, s *subject) []byte { return append(b, typeLetters[s.Type()>>12]) }, nil
	case "{state}":
		p.showsStates = true
		return func(b []byte, s *subject) []byte { return appendOrDash(b, s.State()) }, nil
	case "{destinations}":
		p.showsStates = true
		return func(b []byte, s *subject) []byte { return appendOrDash(b, strings.Join(s.Destinations(), ",")) }, nil
	}
	if f := p.timeField(name); f != nil {
		return f, nil
	}
	return nil, fmt.Errorf("the directive %q is not offered", "%"+name)
}

func appendOrDash(b []byte, text string) []byte {
	if text == "" {
		return append(b, '-')
	}
	return append(b, text...)
}

func ownerName(list *owners.List, of func(*subject) uint64) field {
	return func(b []byte, s *subject) []byte {
		if name := list.Name(uint32(of(s))); name != "" {
			return append(b, name...)
		}
		return strconv.AppendUint(b, of(s), 10)
	}
}

// base is %f, which keeps one slash at the end of a root.
func (s *subject) base() []byte {
	if s.Dir == nil && strings.HasSuffix(s.Root.Path, "/") && string(s.Name) != "/" {
		return append(slices.Clip(s.Name), '/')
	}
	return s.Name
}

// leading is %h.
func (s *subject) leading() []byte {
	path := s.wholePath()
	if trimmed := bytes.TrimRight(path, "/"); len(trimmed) > 1 {
		path = trimmed
	}
	if at := bytes.LastIndexByte(path, '/'); at >= 0 {
		return path[:at]
	}
	return []byte(".")
}

// appendMode appends the mode as ls(1) shows it.
func appendMode(b []byte, s *subject) []byte {
	if s.Type() == syscall.S_IFREG {
		b = append(b, '-')
	} else {
		b = append(b, typeLetters[s.Type()>>12])
	}
	for class, special := range []string{"-xSs", "-xSs", "-xTt"} {
		bits := s.Mode >> (6 - 3*class)
		b = append(b, "-r"[bits>>2&1], "-w"[bits>>1&1], special[bits&1|s.Mode>>(11-class)&1<<1])
	}
	return b
}
