// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// This file reads numbers, sizes, rates and text files as people type and save them.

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

// ParseSwitch decodes yes, on, true and 1, and their opposites, in upper or lower case.
func ParseSwitch(s string) (isOn, ok bool) {
	i := slices.Index([]string{"no", "off", "false", "0", "yes", "on", "true", "1"}, strings.ToLower(s))
	return i >= 4, i >= 0
}

// refusal is a complete sentence about a value. It matches its class without naming it, so that the
// sentence reads well in any other message.
type refusal struct {
	sentence string
	class    error
}

func (r refusal) Error() string { return r.sentence }
func (r refusal) Unwrap() error { return r.class }

func refusef(class error, format string, args ...any) error {
	return refusal{fmt.Sprintf(format, args...), class}
}

func invalidf(format string, args ...any) error { return refusef(syscall.EINVAL, format, args...) }

var (
	sizeSyntax  = regexp.MustCompile(`^\+?(0x[0-9a-f]+|\d+(?:\.\d+)?) ?(?:([kmgtpe])i?)?(b|bytes?)?$`)
	commaSyntax = regexp.MustCompile(`^\s*\d+,\d`)
)

// ParseSize decodes a number of bytes such as 4096, 0x1000, 16g, "16 GiB" or 1.5T. All units are
// powers of 1024. A fraction of a byte is dropped. Errors match ERANGE, or EINVAL for a leading
// zero or a text without digits.
func ParseSize(s string) (uint64, error) {
	m := sizeSyntax.FindStringSubmatch(strings.ToLower(strings.TrimSpace(s)))
	if m == nil || m[2]+m[3] == "" && strings.Contains(m[1], ".") {
		errno := syscall.ERANGE
		if !strings.ContainsAny(s, "0123456789") {
			errno = syscall.EINVAL
		}
		if commaSyntax.MatchString(s) {
			return 0, refusef(errno, "'%s' has a comma: write a fraction with a point, as in 1.5G, and thousands "+
				"without a separator", s)
		}
		return 0, refusef(errno, "'%s' is not a size such as 4096, 16G or 1.5TiB", s)
	}
	if err := CheckOctal(s); err != nil {
		return 0, err
	}
	r, _ := new(big.Rat).SetString(m[1])
	n := new(big.Int).Lsh(r.Num(), uint(10*strings.Index("-kmgtpe", m[2])))
	if !n.Quo(n, r.Denom()).IsUint64() {
		return 0, fmt.Errorf("'%s' is too large: %w", s, syscall.ERANGE)
	}
	return n.Uint64(), nil
}

// ErrTwoReadings is matched by the error for a value that people mean in two ways. The parser also
// returns the reading that applies if such a value is already in force.
var ErrTwoReadings = invalidf("the value has two readings")

func twoReadings(s, first, second, writeFirst, writeSecond string) error {
	return refusef(ErrTwoReadings, "'%s' can mean %s or %s: write %s or %s", s, first, second, writeFirst, writeSecond)
}

var (
	perSecond = regexp.MustCompile(`(?i) ?(/s|/sec|ps)$`)
	bitSyntax = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?((?i)[kmgt])(i?)((?i:bits?)|b)$`)
)

// ParseRate decodes bytes a second: a size, which /s may follow, or the speed of a link, such as
// 100Mbit or 1Gbps, in powers of 1000. It returns 0 for "off". For 100Mb it returns the reading in
// bytes, and [ErrTwoReadings].
func ParseRate(s string) (int64, error) {
	text := strings.TrimSpace(s)
	if slices.Contains([]string{"off", "none", "unlimited"}, strings.ToLower(text)) {
		return 0, nil
	}
	size := perSecond.ReplaceAllString(text, "")
	bits := bitSyntax.FindStringSubmatch(size)
	if bits != nil {
		size = bits[1] + bits[2]
	}
	n, err := ParseSize(size)
	rate := int64(min(n, math.MaxInt64))
	switch {
	case err != nil && (commaSyntax.MatchString(s) || sizeSyntax.MatchString(strings.ToLower(size))):
		return 0, err
	case err != nil:
		return 0, invalidf("'%s' is not a rate such as 50M, 10MiB/s, 100Mbit or off", s)
	case bits == nil:
		return rate, nil
	case bits[4] == "b" && !strings.HasSuffix(text, "ps"):
		return rate, twoReadings(s, "bytes", "bits", size+"iB", size+"bit")
	case bits[3] != "":
		return rate / 8, nil
	}
	number, _ := strconv.ParseFloat(bits[1], 64)
	power := strings.Index("-kmgt", strings.ToLower(bits[2]))
	return int64(min(number*math.Pow10(3*power)/8, 1<<62)), nil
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
