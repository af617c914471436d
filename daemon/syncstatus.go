// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"

	"scoutfs/base/syncs"
	"scoutfs/daemon/health"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/mount"
)

// wantsSyncs reports whether sync, syncfs and an unmount have to commit.
func (d *Daemon) wantsSyncs(isSnapshot bool) bool { return d.opts.Durable != "fsync" && !isSnapshot }

// adviseOnSyncs adds what to do to the error of a mount that cannot have these calls commit.
func adviseOnSyncs(err error) error {
	if errors.Is(err, fuseconn.ErrNoSyncs) {
		return fmt.Errorf("%w: allow loop devices, or mount with durable=fsync if only fsync has to commit", err)
	}
	return err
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
	var status health.Sync
	var why error
	status.Sync, status.Syncfs, why = conn.Syncs()
	if why != nil {
		status.Reason = why.Error()
	}
	return status
}

// noteSyncs waits until the connection knows which calls commit, and publishes that.
func (d *Daemon) noteSyncs() {
	syncs.Await(context.Background(), d.conn.IsServed)
	d.served.Store(d.conn)
}
