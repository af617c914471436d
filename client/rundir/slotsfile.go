// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"encoding/json"
	"path/filepath"

	"scoutfs/quorum/slotchange"
)

// SlotsFile is the path of a mount's status file for changes of the quorum slots. It implements
// [slotchange.Mount].
type SlotsFile string

// SlotsFile returns that file of a mount.
func (d Dir) SlotsFile(id string) SlotsFile {
	return SlotsFile(filepath.Join(d.StatusTree(id), slotchange.StatusFile))
}

// Last reads the file, within a time limit.
func (f SlotsFile) Last() (*slotchange.Call, error) { return ReadStatus[slotchange.Call](string(f)) }

// Begin writes to the file, within a time limit.
func (f SlotsFile) Begin(c slotchange.Call) error {
	b, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return WriteStatus(string(f), string(b))
}
