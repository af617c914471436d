// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package queue

import (
	"scoutfs/archive/internal/env"
	"scoutfs/format"
)

// GatewayGroup is the request that has the recalls for S3 gateways.
const GatewayGroup = "gateway"

// GatewayRequests returns the inodes of the jobs of [GatewayGroup]. It may miss a job that moves.
func (q *Queue) GatewayRequests() (map[format.Ino]bool, error) {
	jobs, err := q.All(Recall)
	if err != nil {
		return nil, err
	}
	set := make(map[format.Ino]bool)
	for _, j := range jobs {
		if j.Group != GatewayGroup {
			continue
		}
		inos, err := q.Inodes(j)
		if env.IgnoreGone(err) != nil {
			return nil, err
		}
		for _, ino := range inos {
			set[ino] = true
		}
	}
	return set, nil
}
