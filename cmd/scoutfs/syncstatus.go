// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"path/filepath"

	"scoutfs/fuseconn"
	"scoutfs/internal/rundir"
	"scoutfs/internal/workgate"
	"scoutfs/mount"
)

// syncFile is the file of the status tree with the mount's [syncStatus].
const syncFile = "sync.json"

// syncStatus says which calls commit. Scripts read its JSON, so its field names must not change.
type syncStatus struct {
	Sync   bool   `json:"sync"`
	Syncfs bool   `json:"syncfs"`
	Reason string `json:"reason,omitempty"` // why sync does not commit
}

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

// withSyncStatus returns a status tree with syncFile added.
func (s *server) withSyncStatus(root *mount.Node) *mount.Node {
	return withSysfsFile(root, mount.JSONNode(syncFile, func() any { return s.syncStatus() }))
}

func (s *server) syncStatus() syncStatus {
	conn := s.served.Load()
	if conn == nil {
		return syncStatus{Reason: syncStarting}
	}
	syncfs, err := conn.Syncs()
	if err != nil {
		return syncStatus{Reason: err.Error()}
	}
	return syncStatus{Sync: true, Syncfs: syncfs}
}

const syncStarting = "the mount is starting"

// noteSyncs waits until the connection knows which calls commit, and publishes that.
func (s *server) noteSyncs() {
	workgate.Await(context.Background(), s.conn.IsServed)
	s.served.Store(s.conn)
	if status := s.syncStatus(); !status.Sync && s.opts.Durable != "fsync" {
		s.log.Info("sync does not commit on this host: call fsync, or sync with a path", "dir", s.args.dir, "because", status.Reason)
	}
}

// askSyncProblem returns why a call does not commit that the mount's options ask for, or "".
// Without the option a mount takes what the host allows.
func askSyncProblem(runDir string, r *rundir.Record) string {
	if r.Options.Durable == "" || r.Options.Durable == "fsync" {
		return ""
	}
	s, err := rundir.ReadStatus[syncStatus](filepath.Join(rundir.Dir(runDir).StatusTree(r.ID), syncFile))
	if err != nil || s.Sync || s.Reason == syncStarting {
		return ""
	}
	return fmt.Sprintf("%s does not commit (%s)", r.Options.Durable, s.Reason)
}
