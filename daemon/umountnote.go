// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"log/slog"
	"slices"

	"scoutfs/client/rundir"
	"scoutfs/daemon/systemd"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// umount(8) waits for the daemon, and with durable=fsync also for the last commit, only if it runs
// our helper. It finds the helper by the type in the mount table, but it reads that
// table only for a directory for which libmount has a note. Otherwise it asks statfs, which says
// just "fuse". The daemon leaves such a note for its own directory: see [systemd.NoteNetwork].

// passNote is called before dir is unmounted. If only bind mounts of the volume will be left, it
// gives one of them a note, so that the last unmount runs the helper too. The caller calls drop
// after the unmount.
func passNote(run rundir.Dir, dir string) (drop func()) {
	log := slog.New(slog.DiscardHandler) // the daemon has warned if libmount keeps no notes
	dev, records := mountpoint.Dev(dir), run.Records()
	i := slices.IndexFunc(records, func(r *rundir.Record) bool { return dev != "" && r.Dev == dev })
	if i < 0 {
		return func() {}
	}
	r := records[i]
	others := rundir.PointsOf(dev, rundir.MountTable(procfs.Current))
	others = slices.DeleteFunc(others, func(point string) bool { return point == dir })
	if len(others) > 0 && !slices.Contains(others, r.Dir) {
		systemd.ForgetNetwork(others[0], log) // it may have a note already
		systemd.NoteNetwork(rundir.SourceName(r.Data), others[0], log)
	}
	return func() {
		if dir != r.Dir { // the daemon removes its own note
			systemd.ForgetNetwork(dir, log)
		}
	}
}
