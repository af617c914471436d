// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// LocalZone returns the zone that date(1) uses for a value of TZ. loaded is what package time has
// made of that value, which is silently UTC for a rule of POSIX such as JST-9, and for a name
// without a zone file. With an error the result is loaded.
func LocalZone(tz string, loaded *time.Location) (*time.Location, error) {
	tz = strings.TrimPrefix(tz, ":")
	if slices.Contains([]string{"", "UTC", "Etc/UTC", "GMT", "/etc/localtime"}, tz) || loaded.String() != "UTC" {
		return loaded, nil
	}
	// Package time reads such a rule only at the end of a zone file. This file (RFC 9636) has no
	// transitions, and one zone with the name "?", which applies if the rule is not valid.
	block := "TZif2" + strings.Repeat("\x00", 31) + "\x00\x00\x00\x01\x00\x00\x00\x02" + "\x00\x00\x00\x00\x00\x00?\x00"
	zone, err := time.LoadLocationFromTZData(tz, []byte(block+block+"\n"+tz+"\n"))
	if err == nil {
		if name, _ := time.Unix(0, 0).In(zone).Zone(); name != "?" {
			return zone, nil
		}
	}
	return loaded, fmt.Errorf("this host does not know the time zone TZ=%q, so all times and timetables go by UTC: "+
		"correct TZ, or install tzdata", tz)
}
