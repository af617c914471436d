// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"path/filepath"

	"scoutfs/client/rundir"
)

// SyncFile is the file of the status tree with the mount's [Sync].
const SyncFile = "sync.json"

// Sync says which calls commit. Scripts read its JSON, so its field names must not change.
type Sync struct {
	Sync   bool   `json:"sync"`
	Syncfs bool   `json:"syncfs"`
	Reason string `json:"reason,omitempty"` // why a call does not commit
}

// SyncStarting is the reason until the daemon knows which calls commit.
const SyncStarting = "the mount is starting"

// askSyncProblem returns which calls do not commit although the mount's options ask for that, or
// "". That happens only after an upgrade, since a new mount would be refused.
func askSyncProblem(runDir string, r *rundir.Record) string {
	if r.Options.Durable == "fsync" || r.Snapshot {
		return ""
	}
	s, err := rundir.ReadStatus[Sync](filepath.Join(rundir.Dir(runDir).StatusTree(r.ID), SyncFile))
	switch {
	case err != nil || s.Syncfs || s.Reason == SyncStarting:
		return ""
	case s.Sync:
		return "syncfs does not commit"
	}
	return "sync and syncfs do not commit"
}
