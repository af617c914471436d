// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	day   = 24 * time.Hour
	month = 30 * day
	year  = 365 * day
)

var (
	durationPart  = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?([A-Za-z]+),? ?`)
	onlyM         = regexp.MustCompile(`^\s*\+?(\d*\.?\d*[1-9]\d*(?:\.\d*)?) ?[mM]\s*$`)
	durationUnits = map[string]time.Duration{
		"s": time.Second, "sec": time.Second, "second": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute, "h": time.Hour, "hr": time.Hour, "hour": time.Hour,
		"d": day, "day": day, "w": 7 * day, "wk": 7 * day, "week": 7 * day, "mo": month, "month": month,
		"y": year, "yr": year, "year": year,
	}
)

// ParseDuration decodes a time such as 90s, 1h30m, 1d12h or "6 months". A month has 30 days, but
// twelve of them are a year of 365. Errors match EINVAL.
func ParseDuration(s string) (time.Duration, error) {
	text := strings.TrimSpace(s)
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return d, nil
	}
	sum := 0.0
	var last time.Duration
	for m := durationPart.FindStringSubmatch(text); m != nil; m = durationPart.FindStringSubmatch(text) {
		text = text[len(m[0]):]
		n, _ := strconv.ParseFloat(m[1], 64)
		name := strings.ToLower(m[2])
		if len(name) > 2 {
			name = strings.TrimSuffix(name, "s")
		}
		if m[2] == "M" && last == 0 || name == "m" && last == year {
			return 0, invalidf("'%s' can mean minutes or months: write %smin or %[2]smo", s, m[1])
		}
		unit := durationUnits[name]
		sum += n * float64(unit)
		if unit == month {
			sum += math.Floor(n/12) * float64(year-12*month)
		}
		if unit == 0 || last != 0 && unit >= last || sum >= math.MaxInt64 {
			break
		}
		if text == "" {
			return time.Duration(sum), nil
		}
		last = unit
	}
	return 0, invalidf("'%s' is not a time such as 90s, 10min, 2h, 30d or '6 months'", s)
}

// ParseLongDuration is [ParseDuration] for a time that is usually days or longer, such as a
// retention. For 6m it returns the reading in months, and [ErrTwoReadings].
func ParseLongDuration(s string) (time.Duration, error) {
	m := onlyM.FindStringSubmatch(s)
	if m == nil {
		return ParseDuration(s)
	}
	d, err := ParseDuration(m[1] + "mo")
	if err != nil { // so many months overflow, so they are minutes
		return ParseDuration(s)
	}
	return d, twoReadings(s, "minutes", "months", m[1]+"min", strconv.Itoa(int(d/day))+"d")
}

// ParseSeconds is [ParseDuration] for a setting in which a number without a unit is seconds.
func ParseSeconds(s string) (time.Duration, error) {
	if n, err := strconv.ParseFloat(s, 64); err == nil && n >= 0 && n*float64(time.Second) < math.MaxInt64 {
		return time.Duration(n * float64(time.Second)), nil
	}
	return ParseDuration(s)
}
