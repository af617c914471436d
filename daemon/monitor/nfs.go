// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package monitor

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
			found("exportfs -v", "the export %s has the option async, "+loses+": remove it in /etc/exports", e.Path)
		}
		if e.Unguarded {
			found("exportfs -v", "clients of the export %s write to this host's own disk while the volume is not "+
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
