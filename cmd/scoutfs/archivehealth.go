// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/internal/procfs"
	"scoutfs/internal/rundir"
	"scoutfs/monitor"
	"scoutfs/mount"
)

// Only root can read the state of an archive, but `scoutfs health` needs no root. So the daemon runs
// `archive status --faults` for the readers of a status file, and leaves out what users must not see.
const (
	archiveHealthFile = "archive_health.json"
	faultsFlag        = "faults"

	faultsAge  = time.Second     // an answer serves all readers for that long
	faultsWait = 4 * time.Second // less than rundir.StatusWait
)

// archiveHealth is the contents of archiveHealthFile.
type archiveHealth struct {
	HasArchive bool            `json:"has_archive"` // false also if that is not known
	Faults     []archive.Fault `json:"faults"`
}

func uncheckedArchive(why, detail string) archiveHealth {
	message := "the agent, destinations, policy, copies and dumps of an archive were not checked: " + why
	return archiveHealth{Faults: []archive.Fault{{Code: "archive_unchecked", Message: message, Detail: detail}}}
}

func silentArchive() archiveHealth {
	return uncheckedArchive("the mount does not answer in time, try again", "")
}

// addTo completes the facts of a mount. If other findings say why the mount does not answer, it adds
// nothing about an archive that the volume may not even have.
func (h archiveHealth) addTo(f *monitor.Facts) {
	if worst, _ := monitor.Judge(*f); h.HasArchive || worst == monitor.OK {
		f.ArchiveHealth = &monitor.ArchiveHealth{HasArchive: h.HasArchive, Faults: h.Faults}
	}
}

// surveyArchive needs root, and waits as long as the mount does.
func surveyArchive(dir string) archiveHealth {
	faults, err := archive.Faults(context.Background(), dir)
	switch err {
	case nil:
		return archiveHealth{true, faults}
	case archive.ErrNoArchive:
		return archiveHealth{}
	}
	return uncheckedArchive("its state cannot be read, see the log of the mount", err.Error())
}

func (s *server) readArchiveHealth() (h archiveHealth) {
	if err := s.archiveStatus(context.Background(), "--"+faultsFlag, &h); err != nil {
		h = uncheckedArchive("the daemon cannot read its state, ask as root", "")
	}
	var faults []archive.Fault
	for _, f := range h.Faults {
		if f.Detail = ""; !slices.Contains(faults, f) {
			faults = append(faults, f)
		}
	}
	return archiveHealth{h.HasArchive, faults}
}

// withArchiveHealth returns a status tree with archiveHealthFile added.
func (s *server) withArchiveHealth(root *mount.Node) *mount.Node {
	return withSysfsFile(root, mount.JSONNode(archiveHealthFile, func() any {
		if h, fresh := s.faults.Get(faultsAge, faultsWait, s.readArchiveHealth); fresh {
			return h
		}
		return silentArchive()
	}))
}

// withSysfsFile returns a status tree with a file added to sysfs.
func withSysfsFile(root, file *mount.Node) *mount.Node {
	tree := *root
	tree.Children = func() (dirs []*mount.Node) {
		for _, d := range root.Children() {
			dir := *d
			if d.Name == "sysfs" {
				dir.Children = func() []*mount.Node { return append(d.Children(), file) }
			}
			dirs = append(dirs, &dir)
		}
		return dirs
	}
	return &tree
}

// askArchive starts to look at the archive of a mount whose daemon answers. The result waits for the
// answer, but not past the deadline.
func askArchive(runDir string, r *rundir.Record, f *monitor.Facts, deadline time.Time) func() archiveHealth {
	if f.Vitals.Space == nil { // calls would wait for a server, and health says so
		return func() archiveHealth { return archiveHealth{} }
	}
	answer, late := make(chan archiveHealth, 1), time.After(min(faultsWait, time.Until(deadline)))
	go func() { answer <- lookAtArchive(runDir, r) }()
	return func() archiveHealth {
		if len(answer) > 0 { // the caller may be late itself
			return <-answer
		}
		select {
		case h := <-answer:
			return h
		case <-late:
			return silentArchive()
		}
	}
}

func lookAtArchive(runDir string, r *rundir.Record) archiveHealth {
	// The daemon may be of another mount namespace, or another mount may cover its directory.
	var top procfs.Mount
	for _, m := range rundir.MountTable("self") {
		if m.Point == r.Dir {
			top = m
		}
	}
	isVisible := rundir.IsVolumeType(top.Type) && (r.Dev == "" || r.Dev == top.Dev)
	if isVisible && os.Geteuid() == 0 {
		if h := surveyArchive(r.Dir); h.HasArchive || h.Faults == nil {
			return h
		} // root of a container may lack the capabilities
	}
	h, err := rundir.ReadStatus[archiveHealth](filepath.Join(rundir.Dir(runDir).StatusTree(r.ID), archiveHealthFile))
	switch {
	case err == nil:
		return *h
	case !errors.Is(err, fs.ErrNotExist):
		return silentArchive()
	case !isVisible:
		return archiveHealth{}
	}
	if _, err := os.Lstat(filepath.Join(r.Dir, container.Dir)); err != nil {
		return archiveHealth{}
	}
	unchecked := uncheckedArchive("the daemon is of an earlier release, so ask as root, or run scoutfs upgrade", "")
	return archiveHealth{true, unchecked.Faults}
}
