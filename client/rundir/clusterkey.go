// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"path/filepath"

	"scoutfs/quorum/clusterkey"
)

// KeyFile is the path of a mount's status file for the cluster key. It implements
// [clusterkey.Cluster].
type KeyFile string

// KeyFile returns that file of a mount.
func (d Dir) KeyFile(id string) KeyFile {
	return KeyFile(filepath.Join(d.StatusTree(id), clusterkey.StatusFile))
}

// Status reads the file, within a time limit.
func (f KeyFile) Status() (clusterkey.Status, error) {
	s, err := ReadStatus[clusterkey.Status](string(f))
	if err != nil {
		return clusterkey.Status{}, err
	}
	return *s, nil
}

// Begin writes a request to the file, within a time limit.
func (f KeyFile) Begin(r clusterkey.Request) error { return WriteStatus(string(f), r.String()) }
