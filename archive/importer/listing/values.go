// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/source"
	"scoutfs/host/owners"
)

// grouped matches a number with separators between its thousands. 1.234 is not among them.
var grouped = regexp.MustCompile(`^\d{1,3}(([,' \x{a0}\x{202f}\x{2019}]\d{3})+|(\.\d{3}){2,})$`)

// parseCount refuses units and exponents, which stand for rounded numbers.
func parseCount(s string) (int64, error) {
	n, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimSuffix(s, ".0"), ".00"), 10, 63)
	if err != nil && grouped.MatchString(s) {
		digits := strings.FieldsFunc(s, func(r rune) bool { return r < '0' || r > '9' })
		n, err = strconv.ParseUint(strings.Join(digits, ""), 10, 63)
	}
	if err != nil {
		return 0, errors.New("write a whole number such as 4096")
	}
	return int64(n), nil
}

// jsonNumber precedes a mode that JSON has without quotes.
const jsonNumber = "the number "

var (
	errMode   = errors.New(`write it like "0644" or "rw-r--r--"`)
	modeOfLs  = regexp.MustCompile(`^([-dlp]?)((?:[-r][-w][-xsStT]){3})[.+@]?$`)
	fileTypes = map[string]uint32{
		"-": unix.S_IFREG, "f": unix.S_IFREG, "file": unix.S_IFREG, "regular": unix.S_IFREG,
		"regular file": unix.S_IFREG, "d": unix.S_IFDIR, "dir": unix.S_IFDIR, "directory": unix.S_IFDIR,
		"l": unix.S_IFLNK, "symlink": unix.S_IFLNK, "symbolic link": unix.S_IFLNK, "p": unix.S_IFIFO,
		"fifo": unix.S_IFIFO,
	}
)

// parseMode returns a mode with or without a type. Programs write numbers in decimal and people in
// octal, so a number of JSON must make sense in only one of these ways.
func parseMode(s string) (uint32, error) {
	s, isNumber := strings.CutPrefix(s, jsonNumber)
	if m := modeOfLs.FindStringSubmatch(s); m != nil {
		mode := fileTypes[m[1]]
		for i, letter := range m[2] {
			if unicode.IsLower(letter) {
				mode |= 0o400 >> i
			}
			if strings.ContainsRune("sStT", letter) {
				mode |= 0o4000 >> (i / 3)
			}
		}
		return mode, nil
	}
	var readings []uint32
	for _, base := range []int{8, 10} {
		n, err := strconv.ParseUint(strings.TrimPrefix(strings.TrimSuffix(s, ".0"), "0o"), base, 16)
		hasType := slices.Contains([]uint64{unix.S_IFREG, unix.S_IFDIR, unix.S_IFLNK}, n&unix.S_IFMT)
		isUsual := n&0o400 != 0 && n&^(n>>3)&0o77 == 0 // no class has a right that the one before lacks
		if err == nil && (hasType || n <= 0o7777 && (isNumber && isUsual || !isNumber && base == 8)) {
			readings = append(readings, uint32(n))
		}
	}
	if len(readings) != 1 {
		return 0, errMode
	}
	return readings[0], nil
}

func appendXattrs[T string | []byte](list []container.Xattr, text string) ([]container.Xattr, error) {
	var values map[string]T
	if json.Unmarshal([]byte(text), &values) != nil {
		return nil, errors.New(`write it like {"user.name": "value"}`)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		list = append(list, container.Xattr{Name: container.Name(name), Value: []byte(values[name])})
	}
	return list, nil
}

func parseType(s string) (uint32, error) {
	if kind := fileTypes[strings.ToLower(s)]; kind != 0 {
		return kind, nil
	}
	return 0, errors.New("write file, directory, symlink or fifo")
}

func parseDigest(s string) (string, error) {
	b, err := hex.DecodeString(strings.TrimPrefix(strings.ToLower(s), "sha256:"))
	if err != nil || len(b) != sha256.Size {
		return "", errors.New("write 64 hexadecimal digits")
	}
	return hex.EncodeToString(b), nil
}

var digits = regexp.MustCompile(`[0-9]+`)

// parsePosition makes numbers sort by their values, as in the positions of a program.
func parsePosition(s string) (string, error) {
	return digits.ReplaceAllStringFunc(s, func(n string) string { return fmt.Sprintf("%020s", n) }), nil
}

func parseID(s string) (uint32, error) {
	n, err := parseCount(s)
	if n >= math.MaxUint32 {
		return 0, errors.New("the number is too large")
	}
	return uint32(n), err
}

func (p *timeParser) parseTime(s string) (container.Time, error) {
	t, err := p.parse(s)
	return source.TimeOf(t), err
}

// owner is the result of a look-up.
type owner struct {
	id  uint32
	err error
}

// idOf returns the number of a user or a group, which may be given as a name of this host.
func (l *Lister) idOf(kind, name string) (uint32, error) {
	if n, err := parseID(name); err == nil {
		return n, nil
	}
	o, ok := l.owners[kind+name]
	if ok {
		return o.id, o.err
	}
	list := owners.Groups
	if kind == "user" {
		list = owners.Users
	}
	if o.id, ok = list.ID(name); !ok {
		o.err = fmt.Errorf("this host has no %s %.100q: add it, or use its number", kind, name)
	}
	if len(l.owners) < 1<<16 && len(name) < 256 {
		l.owners[kind+name] = o
	}
	return o.id, o.err
}
