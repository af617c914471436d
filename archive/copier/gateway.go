// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"time"

	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/format"
)

// noteRequest remembers a file whose recall an S3 gateway has asked for. A gateway does not read
// offline data, so only the index of changes shows its requests.
func (d *dispatch) noteRequest(f *inode.File) {
	if !f.AwaitsRecall() {
		return
	}
	from := ""
	if list := d.inodes.CopiesToTry(f); len(list) > 0 {
		from = list[0].Destination
	}
	if d.requests == nil {
		d.requests = make(map[string][]format.Ino)
	}
	d.requests[from] = append(d.requests[from], f.Ino)
}

// recheckRequest is how long a request waits for another look if a worker has a job for its file.
// That job may have dealt with an earlier request.
const recheckRequest = time.Minute

// queueRequests queues the recalls that no job has yet. Each attempt of a recall can bring its file
// back through the index.
func (d *dispatch) queueRequests() error {
	if d.requests == nil {
		return nil
	}
	progress, err := d.worker.GatewayRequests()
	if err != nil {
		return err
	}
	now, jobs := d.env.Now(), agenda{}
	later := state.JobSpec{Kind: state.CopyJob, Group: dueGroup, Due: now.Truncate(recheckRequest).Add(recheckRequest)}
	for from, inos := range d.requests {
		recall := state.JobSpec{Kind: state.RecallJob, Group: state.GatewayGroup, Due: now, Destination: from}
		for _, ino := range inos {
			switch progress[ino] {
			case state.NoJob:
				jobs[recall] = append(jobs[recall], ino)
			case state.Claimed:
				jobs[later] = append(jobs[later], ino)
			}
		}
	}
	return jobs.publish(d.worker)
}
