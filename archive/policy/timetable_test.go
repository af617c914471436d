// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"strings"
	"testing"
	"time"
)

func withWriteRate(value string) (*Policy, error) {
	return Parse([]byte(New([]string{"/a"}) + "[limits]\ncopy1 = { write = " + value + " }\n"))
}

func TestTimetable(t *testing.T) {
	const m = 1 << 20
	for value, rates := range map[string]map[string]int64{
		`"5M"`:                               {"Mon 00:00": 5 * m, "Sun 23:59": 5 * m},
		`"off"`:                              {"Mon 00:00": 0},
		`"08:00, 1.0 MiB/s 18:00,8Mibit"`:    {"Mon 00:00": m, "Mon 09:00": m},
		`"08:00,pause 18:00,2M 22:00,off"`:   {"Mon 09:00": 2 * m, "Mon 23:00": 0},
		`5242880`:                            {"Wed 12:00": 5 * m},
		`"08:00,1M 18:00,off"`:               {"Mon 07:59": 0, "Mon 08:00": m, "Sat 17:59": m, "Sat 18:00": 0, "Sun 00:00": 0},
		`"18:00,2M; 8:00,512k"`:              {"Sun 00:00": 2 * m, "Tue 09:00": m / 2},
		`"Mon-08:00,1M friday-18:00,2M"`:     {"Sun 12:00": 2 * m, "Mon 07:00": 2 * m, "Wed 03:00": m, "Fri 19:00": 2 * m},
		`"08:00,1M 18:00,off Sat-08:00,off"`: {"Fri 12:00": m, "Sat 12:00": 0, "Sun 12:00": m},
	} {
		p, err := withWriteRate(value)
		if err != nil {
			t.Fatalf("%s: %v", value, err)
		}
		for moment, want := range rates {
			day := 7 + strings.Index("SunMonTueWedThuFriSat", moment[:3])/3 // the 7th is a Sunday
			clock, _ := time.Parse("15:04", moment[4:])
			at := time.Date(2024, 1, day, clock.Hour(), clock.Minute(), 30, 0, time.FixedZone("", 5*3600))
			if read, write := p.RatesAt("copy1", at); read != 0 || write != want {
				t.Errorf("%s at %s: %d and %d, want 0 and %d", value, moment, read, write, want)
			}
		}
	}
	p, _ := withWriteRate(`"00:00,1M 12:00,3M"`)
	if mean := p.Limits["copy1"].Write.Bytes; mean < 2*m-1 || mean > 2*m {
		t.Errorf("the mean is %d", mean)
	}
}

func TestBadTimetable(t *testing.T) {
	for value, want := range map[string]string{
		`"08:00,512 18:00,off"`:                "give the rate a unit",
		`"24:00,1M"`:                           "write a time and one rate",
		`"08:00,10M:1M"`:                       "write a time and one rate",
		`"08:00,1M 2M"`:                        "not a rate",
		`"pause"`:                              "only for some hours",
		`"08:00,off 08:00,pause"`:              "only for some hours",
		`"1M", read = "08:00,pause 18:00,off"`: "only for some hours of write",
		`"Mo-08:00,1M"`:                        "the day must be",
		`"08:00,fast"`:                         "in the timetable",
		`"08:00,0.5K"`:                         `at least "1K"`,
		`["1M"]`:                               "a rate such as",
	} {
		if _, err := withWriteRate(value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", value, err, want)
		}
	}
}

func TestRateOfZeroIsExplained(t *testing.T) {
	for value, want := range map[string]bool{
		`"0"`: true, `"1M"`: false, `"08:00,1M 18:00,off"`: false, `"08:00,0 18:00,off"`: true, `"off"`: false,
		`"08:00,pause 18:00,off"`: false,
	} {
		p, _ := withWriteRate(value)
		got := false
		for _, f := range p.Review("") {
			got = got || f.Warning && strings.Contains(f.Text, "means no limit")
		}
		if got != want {
			t.Errorf("%s: the warning is %v", value, got)
		}
	}
}

func TestTimetableHasPauses(t *testing.T) {
	p, err := withWriteRate(`"08:00,pause 18:00,off Wed-08:00,1M Sat-18:00,Pause"`)
	if err != nil {
		t.Fatal(err)
	}
	for moment, want := range map[string]string{ // the 7th is a Sunday
		"08 07:59": "", "08 08:00": "08 18:00", "08 17:59": "08 18:00", "08 18:00": "", "10 12:00": "",
		"13 09:00": "14 18:00", "13 23:00": "14 18:00", "14 03:00": "14 18:00",
	} {
		at, _ := time.ParseInLocation("2006-01-02 15:04", "2024-01-"+moment, time.FixedZone("", 5*3600))
		got := ""
		if end := p.PausedUntil("copy1", at); !end.IsZero() {
			got = end.Format("02 15:04")
		}
		if got != want {
			t.Errorf("at %s the pause ends at %q, want %q", moment, got, want)
		}
	}
}
