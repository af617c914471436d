// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"errors"
	"regexp"
	"strconv"
	"time"

	"scoutfs/base/text"
)

var epoch = regexp.MustCompile(`^@?(-?\d+)(?:[.,](\d+))?$`)

type timeParser struct{ dates text.DateParser }

// parse takes a time without a zone as local.
func (p *timeParser) parse(s string) (time.Time, error) {
	mayBeDate := len(s) == len("20060102") || len(s) == len("20060102150405")
	if m := epoch.FindStringSubmatch(s); m != nil && (s[0] == '@' || !mayBeDate || m[2] != "") {
		return parseEpoch(s[0] == '@', m[1], m[2])
	}
	t, err := p.dates.Parse(s, time.Local)
	if errors.Is(err, text.ErrTwoReadings) {
		return t, errors.New("the day and the month could be either way round: write it like 2024-03-01")
	}
	if err != nil {
		return t, errTime
	}
	return t, nil
}

var errTime = errors.New("write it like 2024-03-01T14:30:00Z, or as @ and the seconds since 1970")

// parseEpoch tells seconds from smaller units by their digits. Five digits may be the days of a
// spreadsheet.
func parseEpoch(isSeconds bool, whole, fraction string) (time.Time, error) {
	for len(whole) > 11 && !isSeconds {
		fraction = whole[len(whole)-3:] + fraction
		whole = whole[:len(whole)-3]
	}
	seconds, err := strconv.ParseInt(whole, 10, 40)
	if err != nil || len(whole) == 5 && !isSeconds {
		return time.Time{}, errTime
	}
	nanoseconds, _ := strconv.ParseInt((fraction + "000000000")[:9], 10, 64)
	if whole[0] == '-' {
		nanoseconds = -nanoseconds
	}
	return time.Unix(seconds, nanoseconds), nil
}
