// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"

	"scoutfs/fuseconn"
	"scoutfs/internal/base/syncs"
	"scoutfs/internal/daemon/health"
	"scoutfs/mount"
)

// syncMode converts the value of the mount option durable.
func syncMode(durable string) fuseconn.SyncMode {
	switch durable {
	case "fsync":
		return fuseconn.NoSync
	case "syncfs":
		return fuseconn.BlockSync
	}
	return fuseconn.RelaySync
}

// withSyncStatus returns a status tree with health.SyncFile added.
func (d *Daemon) withSyncStatus(root *mount.Node) *mount.Node {
	return withSysfsFile(root, mount.JSONNode(health.SyncFile, func() any { return d.syncStatus() }))
}

func (d *Daemon) syncStatus() health.Sync {
	conn := d.served.Load()
	if conn == nil {
		return health.Sync{Reason: health.SyncStarting}
	}
	syncfs, err := conn.Syncs()
	if err != nil {
		return health.Sync{Reason: err.Error()}
	}
	return health.Sync{Sync: true, Syncfs: syncfs}
}

// noteSyncs waits until the connection knows which calls commit, and publishes that.
func (d *Daemon) noteSyncs() {
	syncs.Await(context.Background(), d.conn.IsServed)
	d.served.Store(d.conn)
	if status := d.syncStatus(); !status.Sync && d.opts.Durable != "fsync" {
		d.log.Info("sync does not commit on this host: call fsync, or sync with a path",
			"dir", d.args.Dir, "because", status.Reason)
	}
}
