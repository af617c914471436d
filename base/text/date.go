// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

var (
	dayOrMonth = regexp.MustCompile(`^(\d\d?)[/-](\d\d?)[/-](\d{4})\b`)
	inDates    = strings.NewReplacer(", ", " ", " +0000 UTC", " Z", "UTC", "Z", "GMT", "Z", "am", "AM", "pm", "PM")
)

var dateLayouts = sync.OnceValue(func() (list []string) {
	for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " MST"} {
		for _, date := range []string{
			"2006-1-2", "2006/1/2", "2006.1.2", "2.1.2006", "2 Jan 2006", "2-Jan-2006", "2 January 2006", "Jan 2 2006",
			"January 2 2006", "Mon 2 Jan 2006", "Monday January 2 2006",
		} {
			for _, clock := range []string{
				"", "T15:04:05", "T15:04", " 15:04:05", " 15:04", " 3:04:05 PM", " 3:04 PM",
			} {
				list = append(list, date+clock+zone)
			}
		}
		list = append(list, "Mon Jan 2 15:04:05"+zone+" 2006", "Jan 2 15:04:05"+zone+" 2006", "20060102T150405"+zone,
			"20060102150405"+zone)
	}
	return append(list, "20060102", "2006-01-02+15:04:05", "2006-01-02-15.04.05")
})

// DateParser decodes dates, with or without a time of day and a zone. It tries the layout of the
// last date first, which makes long lists fast.
type DateParser struct{ layout string }

// Parse takes a date without a zone as local. Besides UTC it knows only the names of the local
// zone. Errors match EINVAL, and [ErrTwoReadings] for a date such as 03/04/2026.
func (p *DateParser) Parse(s string, local *time.Location) (time.Time, error) {
	text := inDates.Replace(strings.Join(strings.Fields(s), " "))
	if m := dayOrMonth.FindStringSubmatch(text); m != nil {
		x, _ := strconv.Atoi(m[1])
		y, _ := strconv.Atoi(m[2])
		iso := func(month, day int) string { return fmt.Sprintf("%s-%02d-%02d", m[3], month, day) }
		if x != y && min(x, y) > 0 && max(x, y) <= 12 {
			return time.Time{}, twoReadings(s, time.Month(x).String(), time.Month(y).String(), iso(x, y), iso(y, x))
		}
		text = iso(min(x, y), max(x, y)) + text[len(m[0]):]
	}
	for _, layouts := range [][]string{{p.layout}, dateLayouts()} {
		for _, layout := range layouts {
			t, err := time.ParseInLocation(layout, text, local)
			// Package time takes an unknown name of a zone for UTC.
			if err == nil && layout != "" && (t.Location() == local || !strings.Contains(layout, "MST")) {
				p.layout = layout
				return t, nil
			}
		}
	}
	return time.Time{}, notMoment(s)
}

func notMoment(s string) error {
	return invalidf("'%s' is not a time such as '2026-03-01 14:30', 2026-03-01T14:30:00Z or '2h ago'", s)
}

// isDay reports whether the last date had neither a time of day nor a zone.
func (p *DateParser) isDay() bool { return !strings.ContainsAny(p.layout, "4ZS") }
