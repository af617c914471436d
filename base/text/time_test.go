// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"errors"
	"syscall"
	"testing"
	"time"
)

func TestMoment(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.FixedZone("WAT", 3600))
	for text, want := range map[string]string{
		"now":                           "2026-03-01T11:00:00Z",
		"Yesterday":                     "2026-02-28T11:00:00Z",
		"yesterday 14:30":               "2026-02-28T13:30:00Z",
		"2h ago":                        "2026-03-01T09:00:00Z",
		"Today":                         "2026-02-28T23:00:00Z",
		"sunday":                        "2026-02-28T23:00:00Z",
		"tuesday":                       "2026-02-23T23:00:00Z",
		"2026-02":                       "2026-01-31T23:00:00Z",
		"9:00":                          "2026-03-01T08:00:00Z",
		"1 month ago":                   "2026-02-01T11:00:00Z",
		"1d":                            "2026-02-28T11:00:00Z",
		"09:30":                         "2026-03-01T08:30:00Z",
		"2026-02-03":                    "2026-02-02T23:00:00Z",
		"2026-02-03 04:05":              "2026-02-03T03:05:00Z",
		"2026-02-03 04:05:06 UTC":       "2026-02-03T04:05:06Z",
		"2026-02-03 04:05:06.5 -0200":   "2026-02-03T06:05:06.5Z",
		"2026-02-03T04:05:06,25+02:00":  "2026-02-03T02:05:06.25Z",
		"2026-02-03T04:05:06.00000001Z": "2026-02-03T04:05:06.00000001Z",
		"20260203":                      "2026-02-02T23:00:00Z",
		"20260203T040506Z":              "2026-02-03T04:05:06Z",
		"3 February 2026, 04:05 WAT":    "2026-02-03T03:05:00Z",
		"Tue Feb  3 04:05:06 UTC 2026":  "2026-02-03T04:05:06Z",
		"13/02/2026":                    "2026-02-12T23:00:00Z",
		"@86400.5":                      "1970-01-02T00:00:00.5Z",
		"1000000000":                    "2001-09-09T01:46:40Z",
	} {
		if got, err := ParseMoment(text, now); err != nil || got.UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("%q: %v, %v, want %s", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", "0", "2026-13", "03/04/2026", "2026-02-30", "25:00", "0001-01-01", "-2h", "2026-02-03 04:05 CET",
	} {
		if got, err := ParseMoment(text, now); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestEndIncludesItsDayOrMonth(t *testing.T) {
	zone, err := time.LoadLocation("America/Santiago") // its 6 September 2026 has no midnight
	if err != nil {
		t.Skip(err)
	}
	now := time.Date(2026, 3, 31, 12, 0, 0, 0, zone)
	for text, want := range map[string]string{
		"2026-02-28":       "2026-03-01 00:00:00",
		"2026-09-05":       "2026-09-06 01:00:00",
		"2026-09-06":       "2026-09-07 00:00:00",
		"28 Feb 2026":      "2026-03-01 00:00:00",
		"2026-12":          "2027-01-01 00:00:00",
		"today":            "2026-04-01 00:00:00",
		"monday":           "2026-03-31 00:00:00",
		"2026-02-28 00:00": "2026-02-28 00:00:00",
		"1 month ago":      "2026-02-28 12:00:00",
	} {
		if got, err := ParseEnd(text, now); err != nil || got.Format(time.DateTime) != want {
			t.Errorf("%q: %v, %v, want %s", text, got, err, want)
		}
	}
}

func TestLocalZoneIsThatOfDate(t *testing.T) {
	summer := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)
	for tz, want := range map[string]string{
		"": "12:00 UTC", "UTC": "12:00 UTC", "UTC0": "12:00 UTC", "JST-9": "21:00 JST", "<+0530>-5:30": "17:30 +0530",
		"CET-1CEST,M3.5.0,M10.5.0/3": "14:00 CEST",
	} {
		zone, err := LocalZone(tz, time.UTC)
		if got := summer.In(zone).Format("15:04 MST"); got != want || err != nil {
			t.Errorf("%q: %s, %v, want %s", tz, got, err, want)
		}
	}
	if zone, err := LocalZone("Asia/Tokio", time.UTC); zone != time.UTC || err == nil {
		t.Errorf("an unknown zone gives %v, %v", zone, err)
	}
	loaded := time.FixedZone("Asia/Tokyo", 9*3600)
	if zone, err := LocalZone("Asia/Tokyo", loaded); zone != loaded || err != nil {
		t.Errorf("a known zone gives %v, %v", zone, err)
	}
}
