// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package userinput reads sizes, times and text files as people type and save them.
package userinput

import (
	"bytes"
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

var sizeSyntax = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?(?:([kmgtp])i?)?b?$`)

// Size decodes a decimal number of bytes such as 4096, 16g, 16GiB or 1.5T. All units are powers of 1024. A
// fraction of a byte is dropped. Errors match ERANGE.
func Size(s string) (uint64, error) {
	m := sizeSyntax.FindStringSubmatch(strings.ToLower(strings.TrimSpace(s)))
	if m == nil || m[2] == "" && strings.Contains(m[1], ".") {
		return 0, fmt.Errorf("'%s' is not a size such as 4096, 16G or 1.5TiB: %w", s, syscall.ERANGE)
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
		"h": time.Hour, "hour": time.Hour, "d": day, "day": day, "w": 7 * day, "week": 7 * day, "y": 365 * day, "year": 365 * day,
	}
)

const day = 24 * time.Hour

// Duration decodes a time such as 90s, 1h30m, 30d or "2 weeks". Errors match EINVAL.
func Duration(s string) (time.Duration, error) {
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
	return 0, fmt.Errorf("'%s' is not a time such as 90s, 10m, 2h or 30d: %w", s, syscall.EINVAL)
}

// Text returns a text file without a byte order mark and with newlines instead of CRLF. UTF-16 that has a
// mark becomes UTF-8; all other bytes stay.
func Text(b []byte) []byte {
	if text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b); err == nil {
		b = text
	}
	return bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
}
