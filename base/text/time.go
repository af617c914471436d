// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"
)

var epochSyntax = regexp.MustCompile(`^(?:@(\d{1,11})|(\d{9,11}))(?:\.(\d{1,9}))?$`)

// ParseMoment decodes a point in time: 2026-03-01, "2026-03-01 14:30", RFC 3339, 14:30 for today, @
// and the seconds since 1970, "2h ago", "now", "yesterday 14:30", or "yesterday" for the present
// time of that day, as in date(1). The default zone is that of now. Errors match EINVAL.
func ParseMoment(s string, now time.Time) (time.Time, error) {
	text := strings.TrimSpace(s)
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
	if strings.IndexByte(text, ':') == 2 {
		text = now.Format(time.DateOnly) + " " + text
	}
	layouts := []string{time.DateOnly}
	for _, clock := range []string{"T15:04", "T15:04:05", " 15:04", " 15:04:05"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", " Z07:00", " Z0700"} {
			layouts = append(layouts, time.DateOnly+clock+zone)
		}
	}
	if rest, ok := strings.CutSuffix(text, " UTC"); ok {
		text = rest + "Z"
	}
	for _, layout := range layouts {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil && t.Unix() >= 0 {
			return t, nil
		}
	}
	return time.Time{},
		fmt.Errorf("'%s' is not a time such as '2026-03-01 14:30', 2026-03-01T14:30:00Z or '2h ago': %w",
			s, Explained(syscall.EINVAL))
}
