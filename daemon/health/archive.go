// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"scoutfs/archive"
	"scoutfs/base/syncs"
	"scoutfs/client/rundir"
	"scoutfs/host/procfs"
)

// Only root can read the state of an archive, but `scoutfs health` needs no root. So the daemon
// runs `archive status --faults` for the readers of a status file, and leaves out what users must
// not see.
const (
	ArchiveFile = "archive_health.json"
	FaultsFlag  = "faults"

	ArchiveWait = 4 * time.Second // less than rundir.StatusWait
)

// Archive is the contents of ArchiveFile.
type Archive struct {
	HasArchive bool            `json:"has_archive"` // false also if that is not known
	Faults     []archive.Fault `json:"faults"`
	Notices    []archive.Fault `json:"notices,omitempty"`
}

// UncheckedArchive says why an archive was not checked. Only root sees the detail.
func UncheckedArchive(why, detail string) Archive {
	message := "the agent, destinations, policy, copies and dumps of an archive were not checked: " + why
	return Archive{Faults: []archive.Fault{{Code: "archive_unchecked", Message: message, Detail: detail}}}
}

// SilentArchive stands for the answer of a mount that is late.
func SilentArchive() Archive {
	return UncheckedArchive("the mount does not answer in time, try again", "")
}

// AddTo completes the facts of a mount. If other findings say why the mount does not answer, it
// adds nothing about an archive that the volume may not even have.
func (h Archive) AddTo(f *Facts) {
	if worst, _ := Judge(*f); h.HasArchive || worst == OK {
		f.ArchiveHealth = &h
	}
}

// SurveyArchive needs root, and waits as long as the mount does.
func SurveyArchive(dir string) Archive {
	faults, notices, err := archive.FaultsAndNotices(context.Background(), dir)
	switch err {
	case nil:
		return Archive{HasArchive: true, Faults: faults, Notices: notices}
	case archive.ErrNoArchive:
		return Archive{}
	}
	return UncheckedArchive("its state cannot be read, see the log of the mount", err.Error())
}

// askArchive starts to look at the archive of a mount whose daemon answers. The result waits for
// the answer, but not past the deadline.
func askArchive(runDir string, r *rundir.Record, f *Facts, deadline time.Time) func() Archive {
	// Without a server, calls would wait, and health says so. A snapshot has no archive of its own.
	if f.Vitals.Space == nil || f.Vitals.Cluster.Snapshot {
		return func() Archive { return Archive{} }
	}
	answer, late := make(chan Archive, 1), time.After(min(ArchiveWait, time.Until(deadline)))
	go func() { answer <- lookAtArchive(runDir, r) }()
	return func() Archive {
		if len(answer) > 0 { // the caller may be late itself
			return <-answer
		}
		select {
		case h := <-answer:
			return h
		case <-late:
			return SilentArchive()
		}
	}
}

func lookAtArchive(runDir string, r *rundir.Record) Archive {
	// The daemon may be of another mount namespace, or another mount may cover its directory.
	var top procfs.Mount
	for _, m := range rundir.MountTable(procfs.Current) {
		if m.Point == r.Dir {
			top = m
		}
	}
	isVisible := rundir.IsVolumeType(top.Type) && (r.Dev == "" || r.Dev == top.Dev)
	if isVisible && os.Geteuid() == 0 {
		var h Archive
		look := func(context.Context) { h = SurveyArchive(r.Dir) }
		if err := rundir.Dir(runDir).Look(context.Background(), r.Dir, look); err != nil {
			return UncheckedArchive(err.Error(), "")
		}
		if h.HasArchive || h.Faults == nil {
			return h
		} // root of a container may lack the capabilities
	}
	h, err := rundir.ReadStatus[Archive](filepath.Join(rundir.Dir(runDir).StatusTree(r.ID), ArchiveFile))
	if err != nil {
		return SilentArchive()
	}
	return *h
}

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
				found.about(fault.Subject)(f.command(command), "%s", fault.Message)
			default:
				found.about(fault.Subject)(f.command(command), "%s (%s)", fault.Message, fault.Detail)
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
			found.about(what[0])(f.agentCommand(), "a program has waited for %s for %.0f s, and goes on waiting until "+
				"this mount has an agent: start one", what[1], secs)
		}
	}
}

// archiveWaitLong leaves other archive software alone, which may need hours for a tape.
func archiveWaitLong(f *Facts, found report) {
	for _, what := range waitedFor {
		if secs := f.Vitals.LongestWait[what[0]]; f.archiveHealth().HasArchive && secs >= longWaitSecs {
			found.about(what[0])(f.command("archive status"),
				"a program has waited for %s for %.0f s: check the agent and the destinations",
				what[1], secs)
		}
	}
}

func (f *Facts) archiveHealth() *Archive { return cmp.Or(f.ArchiveHealth, &Archive{}) }
