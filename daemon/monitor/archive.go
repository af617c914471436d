// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"cmp"
	"slices"

	"scoutfs/archive"
	"scoutfs/base/syncs"
)

// How long a program may wait for the archive.
var (
	unservedSecs = 10 * syncs.TimeScale() // an agent's unit needs 5 s to restart
	longWaitSecs = 60 * syncs.TimeScale()
)

// waitedFor describes the keys of [mount.Vitals.LongestWait].
var waitedFor = [][2]string{{"data", "offline data"}, {"space", "free space"}}

// archiveFault reports the faults with a code, which package archive has found.
func archiveFault(code, command string) func(*Facts, report) {
	return func(f *Facts, found report) {
		for _, fault := range f.archiveHealth().Faults {
			switch {
			case fault.Code != code:
			case fault.Detail == "":
				found(f.command(command), "%s", fault.Message)
			default:
				found(f.command(command), "%s (%s)", fault.Message, fault.Detail)
			}
		}
	}
}

// waitsForFence reports whether programs may wait for a fence. An agent gives no sign of life then.
func (f *Facts) waitsForFence() (waits bool) {
	fenceWaiting(f, func(string, string, ...any) { waits = true })
	return waits
}

func archiveNoAgent(f *Facts, found report) {
	if !f.waitsForFence() {
		archiveFault("archive_no_agent", "")(f, func(_, message string, args ...any) {
			found(f.agentCommand(), message, args...)
		})
	}
}

func archiveNotServing(f *Facts, found report) {
	if f.waitsForFence() || !slices.ContainsFunc(f.archiveHealth().Faults, func(x archive.Fault) bool {
		return x.Code == "archive_no_agent"
	}) {
		return
	}
	for _, what := range waitedFor {
		if secs := f.Vitals.LongestWait[what[0]]; secs >= unservedSecs {
			found(f.agentCommand(), "a program has waited for %s for %.0f s, and goes on waiting until "+
				"this mount has an agent: start one", what[1], secs)
		}
	}
}

// archiveWaitLong leaves other archive software alone, which may need hours for a tape.
func archiveWaitLong(f *Facts, found report) {
	for _, what := range waitedFor {
		if secs := f.Vitals.LongestWait[what[0]]; f.archiveHealth().HasArchive && secs >= longWaitSecs {
			found(f.command("archive status"),
				"a program has waited for %s for %.0f s: check the agent and the destinations",
				what[1], secs)
		}
	}
}

// ArchiveHealth is what is known of the archive of a mount.
type ArchiveHealth struct {
	HasArchive bool            // the volume is known to have one, or to have had one
	Faults     []archive.Fault // includes the code archive_unchecked if the archive's state is not known
	Notices    []archive.Fault
}

func (f *Facts) archiveHealth() *ArchiveHealth { return cmp.Or(f.ArchiveHealth, &ArchiveHealth{}) }
