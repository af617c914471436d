// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	epochSyntax  = regexp.MustCompile(`^(?:@(\d{1,11})|(\d{9,11}))(?:\.(\d{1,9}))?$`)
	monthsSyntax = regexp.MustCompile(`^(\d{1,3}) ?(?:mo|months?)(?: ago)?$`)
)

// ParseEnd is [ParseMoment] for the end of a period. A day or a month belongs to the period, so it
// returns the start of the next one.
func ParseEnd(s string, now time.Time) (time.Time, error) {
	if _, end, ok := parseDays(strings.TrimSpace(s), now); ok {
		return end, nil
	}
	return ParseMoment(s, now)
}

// parseDays decodes a date, a month, "today", or the latest day that has the name of a weekday.
func parseDays(text string, now time.Time) (start, end time.Time, ok bool) {
	midnight := func(t time.Time, months, days int) time.Time {
		at := time.Date(t.Year(), t.Month()+time.Month(months), t.Day()+days, 0, 0, 0, 0, now.Location())
		if at.Hour() == 23 { // summer time skips this midnight
			_, at = at.ZoneBounds()
		}
		return at
	}
	var dates DateParser
	if t, err := dates.Parse(text, time.UTC); err == nil && dates.isDay() && t.Unix() >= 0 {
		return midnight(t, 0, 0), midnight(t, 0, 1), true
	}
	if t, err := time.Parse("2006-01", text); err == nil && t.Unix() >= 0 {
		return midnight(t, 0, 0), midnight(t, 1, 0), true
	}
	for back := range 7 {
		weekday := (now.Weekday() + 7 - time.Weekday(back)) % 7
		if strings.EqualFold(text, weekday.String()) || strings.EqualFold(text, "today") {
			return midnight(now, 0, -back), midnight(now, 0, 1-back), true
		}
	}
	return start, end, false
}

// ParseMoment decodes a point in time: "2026-03-01 14:30", RFC 3339, 14:30 for today, @ and the
// seconds since 1970, "2h ago", "now", "yesterday 14:30", or "yesterday" for the present time of
// that day, as in date(1). 2026-03-01, 2026-03, "today" and "tuesday" stand for their start. The
// default zone is that of now. Errors match EINVAL.
func ParseMoment(s string, now time.Time) (time.Time, error) {
	text := strings.TrimSpace(s)
	if start, _, ok := parseDays(text, now); ok {
		return start, nil
	}
	if m := monthsSyntax.FindStringSubmatch(text); m != nil {
		months, _ := strconv.Atoi(m[1])
		t := now.AddDate(0, -months, 0)
		if t.Day() != now.Day() { // that month is shorter, so take its last day
			t = t.AddDate(0, 0, -t.Day())
		}
		return t, nil
	}
	if m := epochSyntax.FindStringSubmatch(text); m != nil {
		seconds, _ := strconv.ParseInt(m[1]+m[2], 10, 64)
		nanoseconds, _ := strconv.ParseInt((m[3] + "000000000")[:9], 10, 64)
		return time.Unix(seconds, nanoseconds), nil
	}
	if text == "now" {
		return now, nil
	}
	if clock, ok := strings.CutPrefix(strings.ToLower(text), "yesterday"); ok {
		yesterday := now.AddDate(0, 0, -1)
		if clock == "" {
			return yesterday, nil
		}
		text = yesterday.Format(time.DateOnly) + clock
	}
	if d, err := ParseDuration(strings.TrimSuffix(text, " ago")); err == nil && text != "0" {
		return now.Add(-d), nil
	}
	if colon := strings.IndexByte(text, ':'); colon == 1 || colon == 2 {
		text = now.Format(time.DateOnly) + " " + text
	}
	t, err := new(DateParser).Parse(text, now.Location())
	if errors.Is(err, ErrTwoReadings) || err == nil && t.Unix() >= 0 {
		return t, err
	}
	return time.Time{}, notMoment(s)
}
