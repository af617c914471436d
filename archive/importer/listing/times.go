// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

var (
	epoch      = regexp.MustCompile(`^@?(-?\d+)(?:[.,](\d+))?$`)
	dayOrMonth = regexp.MustCompile(`^(\d\d?)[/-](\d\d?)[/-](\d{4})\b`)
	inDates    = strings.NewReplacer(", ", " ", " +0000 UTC", " Z", "UTC", "Z", "GMT", "Z", "am", "AM", "pm", "PM")
)

// timeLayouts have no names of zones, which package time would take for UTC.
var timeLayouts = sync.OnceValue(func() (list []string) {
	for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700"} {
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

// timeParser remembers the layout of the last time.
type timeParser struct{ layout string }

// parse takes a time without a zone as local.
func (p *timeParser) parse(s string) (time.Time, error) {
	mayBeDate := len(s) == len("20060102") || len(s) == len("20060102150405")
	if m := epoch.FindStringSubmatch(s); m != nil && (s[0] == '@' || !mayBeDate || m[2] != "") {
		return parseEpoch(s[0] == '@', m[1], m[2])
	}
	s = inDates.Replace(strings.Join(strings.Fields(s), " "))
	if m := dayOrMonth.FindStringSubmatch(s); m != nil {
		x, _ := strconv.Atoi(m[1])
		y, _ := strconv.Atoi(m[2])
		if x != y && max(x, y) <= 12 {
			return time.Time{}, errors.New("the day and the month could be either way round: write it like 2024-03-01")
		}
		s = fmt.Sprintf("%s-%d-%d%s", m[3], min(x, y), max(x, y), s[len(m[0]):])
	}
	for _, layouts := range [][]string{{p.layout}, timeLayouts()} {
		for _, layout := range layouts {
			if t, err := time.ParseInLocation(layout, s, time.Local); err == nil {
				p.layout = layout
				return t, nil
			}
		}
	}
	return time.Time{}, errTime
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
