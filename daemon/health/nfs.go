// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"errors"
	"slices"

	"scoutfs/client/rundir"
	"scoutfs/daemon/monitor"
	"scoutfs/host/nfsd"
	"scoutfs/host/procfs"
)

// firstPIDNamespace has the threads of the kernel. Linux gives it this number on every host.
const firstPIDNamespace = "pid:[4026531836]"

// cannotDisconnect is replaced by tests.
var cannotDisconnect = nfsd.CannotDisconnect

// IsExported reports whether the NFS server exports a part of the mount of a record.
func IsExported(r *rundir.Record) bool {
	return len(readNFS("", rundir.MountTable(procfs.Current), r).Exports) > 0
}

// CheckLeases fails if the mount on dir is exported while leases are on. A daemon of this release
// would refuse the opens of the clients that an earlier one is serving.
func CheckLeases(runDir rundir.Dir, dir string) error {
	isExported := func(r *rundir.Record) bool { return r.Dir == dir && r.Lives() && IsExported(r) }
	if nfsd.Host("").Delegates() && slices.ContainsFunc(runDir.Records(), isExported) {
		return errors.New("it serves NFS only without leases: run sysctl -w fs.leases-enable=0, and set that in " +
			"/etc/sysctl.d")
	}
	return nil
}

// readNFS returns how this host exports the mount of a record. root is empty except in tests. It
// accesses no volume.
func readNFS(root string, table []procfs.Mount, r *rundir.Record) (n monitor.NFS) {
	list := nfsd.ExportTable
	if rundir.IsVolumeType(mountOf(table, list).Type) { // a cluster manager has moved it there
		list = nfsd.UsedExports
	}
	exports, _ := nfsd.ReadExports(root + list) // most hosts have no server
	for _, e := range exports {
		m := mountOf(table, e.Path)
		if r.Dev == "" || m.Dev != r.Dev {
			continue
		}
		lacksGuard := list == nfsd.ExportTable && !e.Has("mountpoint")
		n.Exports = append(n.Exports, monitor.NFSExport{
			Path: e.Path, Writable: e.Has("rw"), Async: e.Has("async"), Unguarded: lacksGuard && e.Path == m.Point,
		})
	}
	missesServer := r.PIDNS != "" && r.PIDNS != firstPIDNamespace && !r.Options.Export
	n.Delegates = missesServer && nfsd.Host(root).Delegates()
	n.NoSync = r.Options.NoNFSSync
	n.StaysConnected = len(n.Exports) > 0 && cannotDisconnect()
	return n
}

// mountOf returns the mount that has a path without symbolic links.
func mountOf(table []procfs.Mount, path string) (found procfs.Mount) {
	for _, m := range table {
		if len(m.Point) >= len(found.Point) && rundir.IsBelow(path, []string{m.Point}) {
			found = m
		}
	}
	return found
}
