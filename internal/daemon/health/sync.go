// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"path/filepath"

	"scoutfs/internal/client/rundir"
)

// SyncFile is the file of the status tree with the mount's [Sync].
const SyncFile = "sync.json"

// Sync says which calls commit. Scripts read its JSON, so its field names must not change.
type Sync struct {
	Sync   bool   `json:"sync"`
	Syncfs bool   `json:"syncfs"`
	Reason string `json:"reason,omitempty"` // why sync does not commit
}

// SyncStarting is the reason until the daemon knows which calls commit.
const SyncStarting = "the mount is starting"

// askSyncProblem returns why a call does not commit that the mount's options ask for, or "".
// Without the option a mount takes what the host allows.
func askSyncProblem(runDir string, r *rundir.Record) string {
	if r.Options.Durable == "" || r.Options.Durable == "fsync" {
		return ""
	}
	s, err := rundir.ReadStatus[Sync](filepath.Join(rundir.Dir(runDir).StatusTree(r.ID), SyncFile))
	if err != nil || s.Sync || s.Reason == SyncStarting {
		return ""
	}
	return fmt.Sprintf("%s does not commit (%s)", r.Options.Durable, s.Reason)
}
