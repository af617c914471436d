// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"errors"
	"slices"

	"scoutfs/client/rundir"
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
func readNFS(root string, table []procfs.Mount, r *rundir.Record) (n NFS) {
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
		n.Exports = append(n.Exports, NFSExport{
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

// NFSExport is a directory of the mount that the kernel's NFS server exports.
type NFSExport struct {
	Path      string
	Writable  bool
	Async     bool // the server acknowledges changes without a sync
	Unguarded bool // the directory is exported also while the volume is not mounted
}

// NFS is how a host exports a mount.
type NFS struct {
	Exports []NFSExport
	NoSync  bool // the mount has the option nonfs_sync
	// Delegates says that the kernel grants leases, and that the daemon cannot refuse the server
	// for that, because it runs in a PID namespace and the mount lacks the option export.
	Delegates bool
	// Unseen is never set.
	//
	// Deprecated: a daemon in a PID namespace commits for the server too.
	Unseen bool

	StaysConnected bool // the kernel cannot close the server's sockets when the daemon dies
}

// nfsUnsafe reports the settings with which clients lose data, miss changes or get needless errors.
func nfsUnsafe(f *Facts, found report) {
	const loses = "so a crash loses changes that NFS has acknowledged"
	n := f.host().NFS
	isWritable := false
	reported := make(map[NFSExport]bool) // a directory has an export for each group of clients
	for _, e := range n.Exports {
		if !e.Writable || reported[e] {
			continue
		}
		isWritable = true
		reported[e] = true
		if e.Async {
			found.about(e.Path+" async")("exportfs -v",
				"the export %s has the option async, "+loses+": remove it in /etc/exports", e.Path)
		}
		if e.Unguarded {
			found.about(e.Path+" mountpoint")("exportfs -v",
				"clients of the export %s write to this host's own disk while the volume is not "+
					"mounted: add the option mountpoint in /etc/exports", e.Path)
		}
	}
	if isWritable && n.NoSync {
		found("man 5 scoutfs", "the mount has the option nonfs_sync, "+loses+": mount again without it")
	}
	if len(n.Exports) > 0 && n.Delegates {
		found("sysctl -w fs.leases-enable=0", "the daemon runs in a PID namespace, so the NFS server delegates files "+
			"to clients, which miss the changes and locks of other hosts: switch leases off, also in /etc/sysctl.d")
	}
	if n.StaysConnected {
		found("grep INET_DIAG /boot/config-*", "this kernel cannot end the connections of the NFS server, so clients "+
			"get errors if the daemon dies: use a kernel with CONFIG_INET_DIAG_DESTROY and the module tcp_diag")
	}
}
