// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"scoutfs/archive/env"
	"scoutfs/format"
)

// GatewayGroup is the request that has the recalls for S3 gateways.
const GatewayGroup = "gateway"

// JobProgress says how far the job of an inode has come.
type JobProgress int

// The values of [JobProgress]. An inode with several jobs has the highest.
const (
	NoJob   JobProgress = iota
	Claimed             // a worker has the job, and may be done with this inode
	Waiting             // the job is in the queue
)

// GatewayRequests returns the inodes of the jobs of [GatewayGroup]. It looks twice, so it misses an
// inode only if its job goes back into the queue during each look. [Queue.Snapshot] would be exact,
// but waits for as long as the queue is busy.
func (q *Queue) GatewayRequests() (map[format.Ino]JobProgress, error) {
	found := make(map[format.Ino]JobProgress)
	isRead := make(map[format.Ino]bool) // keyed by the inode of the job
	for range 2 {
		jobs, err := q.All(RecallJob)
		if err != nil {
			return nil, err
		}
		for _, j := range jobs {
			if j.Group != GatewayGroup || isRead[j.ino] {
				continue
			}
			inos, err := q.Inodes(j)
			if env.IgnoreGone(err) != nil {
				return nil, err
			}
			isRead[j.ino] = true
			progress := Claimed
			if j.isQueued {
				progress = Waiting
			}
			for _, ino := range inos {
				found[ino] = max(found[ino], progress)
			}
		}
	}
	return found, nil
}
