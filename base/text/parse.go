// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// This file reads numbers, sizes, times and text files as people type and save them.

// leadingZero matches the numbers that differ in octal and in decimal: 010, but not 0 or 07.
var leadingZero = regexp.MustCompile(`^\s*[+-]?0+([89]\d*|[1-7]\d+)`)

// CheckOctal refuses a number such as 010, which is eight in C and ten for most people. Either
// reading would silently change the meaning of some script. The error matches EINVAL.
func CheckOctal(s string) error {
	m := leadingZero.FindStringSubmatch(s)
	if m == nil {
		return nil
	}
	unit := s[len(m[0]):]
	write := m[1] + unit
	if octal, err := strconv.ParseUint(m[1], 8, 64); err == nil {
		write += fmt.Sprintf(", or %d%s if it is octal", octal, unit)
	}
	return fmt.Errorf("'%s' has a leading zero: write %s: %w", s, write, Explained(syscall.EINVAL))
}

// ParseNumber decodes a decimal number, or a hexadecimal one with 0x. Errors match EINVAL, or
// ERANGE if the number has more than 64 bits.
func ParseNumber(s string) (uint64, error) {
	if err := CheckOctal(s); err != nil {
		return 0, err
	}
	text := strings.ToLower(strings.TrimSpace(s))
	text, negative := strings.CutPrefix(text, "-")
	if !negative {
		text = strings.TrimPrefix(text, "+")
	}
	base := 10
	if digits, ok := strings.CutPrefix(text, "0x"); ok {
		base, text = 16, digits
	}
	v, err := strconv.ParseUint(text, base, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("'%s' is too large: %w", s, syscall.ERANGE)
	case err != nil:
		return 0, fmt.Errorf("'%s' is not a number such as 12 or 0xc: %w", s, Explained(syscall.EINVAL))
	case negative && v != 0:
		return 0, fmt.Errorf("'%s' is negative: write a number from 0 on, in full: %w",
			s, Explained(syscall.EINVAL))
	}
	return v, nil
}

var sizeSyntax = regexp.MustCompile(`^\+?(0x[0-9a-f]+|\d+(?:\.\d+)?) ?(?:([kmgtp])i?)?b?$`)

// ParseSize decodes a number of bytes such as 4096, 0x1000, 16g, 16GiB or 1.5T. All units are
// powers of 1024. A fraction of a byte is dropped. Errors match ERANGE, or EINVAL for a leading
// zero or a text without digits.
func ParseSize(s string) (uint64, error) {
	m := sizeSyntax.FindStringSubmatch(strings.ToLower(strings.TrimSpace(s)))
	if m == nil || m[2] == "" && strings.Contains(m[1], ".") {
		errno := syscall.ERANGE
		if !strings.ContainsAny(s, "0123456789") {
			errno = syscall.EINVAL
		}
		return 0, fmt.Errorf("'%s' is not a size such as 4096, 16G or 1.5TiB: %w", s, errno)
	}
	if err := CheckOctal(s); err != nil {
		return 0, err
	}
	r, _ := new(big.Rat).SetString(m[1])
	n := new(big.Int).Lsh(r.Num(), uint(10*strings.Index("-kmgtp", m[2])))
	if !n.Quo(n, r.Denom()).IsUint64() {
		return 0, fmt.Errorf("'%s' is too large: %w", s, syscall.ERANGE)
	}
	return n.Uint64(), nil
}

var (
	durationSyntax = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?([a-z]+?)s?$`)
	durationUnits  = map[string]time.Duration{
		"s": time.Second, "sec": time.Second, "second": time.Second, "min": time.Minute, "minute": time.Minute,
		"h": time.Hour, "hour": time.Hour, "d": day, "day": day, "w": 7 * day, "week": 7 * day, "y": 365 * day,
		"year": 365 * day,
	}
)

const day = 24 * time.Hour

// ParseDuration decodes a time such as 90s, 1h30m, 30d or "2 weeks". Errors match EINVAL.
func ParseDuration(s string) (time.Duration, error) {
	text := strings.TrimSpace(s)
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return d, nil
	}
	if m := durationSyntax.FindStringSubmatch(strings.ToLower(text)); m != nil {
		n, _ := strconv.ParseFloat(m[1], 64)
		if unit := float64(durationUnits[m[2]]); unit > 0 && n*unit < math.MaxInt64 {
			return time.Duration(n * unit), nil
		}
	}
	return 0, fmt.Errorf("'%s' is not a time such as 90s, 10m, 2h or 30d: %w", s, Explained(syscall.EINVAL))
}

// Decode returns a text file without a byte order mark and with newlines instead of CRLF.
// UTF-16 that has a mark becomes UTF-8; all other bytes stay. If the lines end with CR alone, it
// also returns [ErrOnlyCR], since a first comment would hide them all.
func Decode(b []byte) ([]byte, error) {
	if text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b); err == nil {
		b = text
	}
	if bytes.Contains(b, []byte("\r")) && !bytes.Contains(b, []byte("\n")) {
		return b, ErrOnlyCR
	}
	return bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), nil
}

// ErrOnlyCR is the error for a text file in the form of classic Mac OS.
var ErrOnlyCR = fmt.Errorf("its lines end with CR alone: save it with LF or CRLF: %w", Explained(syscall.EINVAL))
