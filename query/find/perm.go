// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package find

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

func permTest(arg string) (test, error) {
	matches := func(mode, bits uint32) bool { return mode == bits }
	if rest, ok := strings.CutPrefix(arg, "-"); ok {
		arg, matches = rest, func(mode, bits uint32) bool { return mode&bits == bits }
	} else if rest, ok := strings.CutPrefix(arg, "/"); ok {
		arg, matches = rest, func(mode, bits uint32) bool { return mode&bits != 0 || bits == 0 }
	}
	ofFile, ok := parseMode(arg, false)
	ofDir, _ := parseMode(arg, true)
	if !ok {
		return nil, errors.New("it must be a mode such as 644 or g+w, after - for all of its bits or / for any")
	}
	return func(s *subject) bool {
		if s.Type() == syscall.S_IFDIR {
			return matches(s.Mode&0o7777, ofDir)
		}
		return matches(s.Mode&0o7777, ofFile)
	}, nil
}

// parseMode applies a mode of chmod(1) to no bits.
func parseMode(text string, isDir bool) (mode uint32, ok bool) {
	if n, err := strconv.ParseUint(text, 8, 12); err == nil {
		return uint32(n), true
	}
	const change = `[-+=]([ugo]|[rwxXst]*)`
	clause, changes := regexp.MustCompile(`^([ugoa]*)((`+change+`)+)$`), regexp.MustCompile(change)
	for part := range strings.SplitSeq(text, ",") {
		m := clause.FindStringSubmatch(part)
		if m == nil {
			return 0, false
		}
		var classes uint32
		for _, c := range m[1] {
			classes |= map[rune]uint32{'u': 0o4700, 'g': 0o2070, 'o': 0o1007, 'a': 0o7777}[c]
		}
		if classes == 0 {
			classes = 0o7777
		}
		for _, c := range changes.FindAllString(m[2], -1) {
			switch bits := modeBits(c[1:], mode, isDir) & classes; c[0] {
			case '+':
				mode |= bits
			case '-':
				mode &^= bits
			default:
				mode = mode&^classes | bits
			}
		}
	}
	return mode, true
}

// modeBits returns the bits of letters for all classes.
func modeBits(letters string, mode uint32, isDir bool) (bits uint32) {
	of := map[rune]uint32{
		'r': 0o444, 'w': 0o222, 'x': 0o111, 's': 0o6000, 't': 0o1000,
		'u': mode >> 6 & 7 * 0o111, 'g': mode >> 3 & 7 * 0o111, 'o': mode & 7 * 0o111,
	}
	if isDir || mode&0o111 != 0 {
		of['X'] = 0o111
	}
	for _, c := range letters {
		bits |= of[c]
	}
	return bits
}
