// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"time"

	"scoutfs/cluster/messages"
)

func checkTime(r messages.CheckResult) string {
	return time.Unix(r.Time, 0).UTC().Format("2006-01-02 15:04 MST")
}

func checkFoundDamage(f *Facts, found report) {
	s := f.Vitals.Check
	if s == nil || !s.Last.Damaged() {
		return
	}
	command := f.onDevices("check " + s.Last.Remedy())
	const remedy = "unmount everywhere, then fix the volume; scoutfs check --online lists the findings, " +
		"and clears this code if they are gone"
	if s.Last.Unlocated {
		found(command, "the check of %s found metadata that contradicts itself, and lacked the memory to locate it: "+
			remedy, checkTime(s.Last))
	} else {
		found(command, "the check of %s found damaged metadata (errors: %d): "+remedy, checkTime(s.Last), s.Last.Errors)
	}
}

func checkOverdue(f *Facts, found report) {
	s := f.Vitals.Check
	if s == nil || !s.Overdue {
		return
	}
	since := "yet"
	if s.Last.Nr != 0 {
		since = "since " + checkTime(s.Last)
	}
	found(f.command("check --online"), "no check of the volume has finished %s, although one is due every %v: "+
		"the log of the leader's mount has the reason, unless check_rate_mb is too low", since,
		time.Duration(s.IntervalSecs)*time.Second)
}

func (s scrape) check(c *messages.CheckStatus) {
	if c == nil {
		return
	}
	s.gauge("check_interval_seconds", "Time between the leader's checks; 0 if it makes none.", float64(c.IntervalSecs))
	if c.Last.Nr == 0 {
		return
	}
	s.timestamp("check_last", "When the last check of the mounted volume finished.", time.Unix(c.Last.Time, 0))
	s.gauge("check_duration_seconds", "How long the last check took.", float64(c.Last.Secs))
	for severity, n := range map[string]uint32{
		"error": max(c.Last.Errors, uint32(number(c.Last.Unlocated))), "warning": c.Last.Warnings, "leak": c.Last.Leaks,
	} {
		s.gauge("check_findings", "Findings of the last check.", float64(n), "severity", severity)
	}
}
