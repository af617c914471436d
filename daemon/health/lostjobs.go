// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"path/filepath"

	"scoutfs/client/rundir"
	"scoutfs/host/jobs"
)

// LostJobsFile is the file of the status tree that lists the jobs which get EIO after a crash. A
// write of a session's number, or of "all", lets them go on.
const LostJobsFile = "lost_jobs.json"

// askLostJobs names the lost jobs of a mount. Only root may read them.
func askLostJobs(r *rundir.Record) (names []string) {
	lost, err := rundir.ReadStatus[[]jobs.Lost](filepath.Join(r.StatusTree(), LostJobsFile))
	if err != nil {
		return nil
	}
	for _, job := range *lost {
		names = append(names, job.String())
	}
	return names
}
