// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"slices"

	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/queue"
	"scoutfs/format"
)

// noteRequest remembers a file whose recall an S3 gateway has asked for. A gateway does not read
// offline data, so only the index of changes shows its requests.
func (d *dispatch) noteRequest(f *inode.File) {
	if !f.AwaitsRecall() {
		return
	}
	from := ""
	if list := d.inodes.Sources(f); len(list) > 0 {
		from = list[0].Destination
	}
	if d.requests == nil {
		d.requests = make(map[string][]format.Ino)
	}
	d.requests[from] = append(d.requests[from], f.Ino)
}

// queueRequests queues the recalls that no job has yet. Each attempt of a recall can bring its file
// back through the index.
func (d *dispatch) queueRequests() error {
	if d.requests == nil {
		return nil
	}
	isQueued, err := d.worker.GatewayRequests()
	if err != nil {
		return err
	}
	for from, inos := range d.requests {
		inos = slices.DeleteFunc(inos, func(ino format.Ino) bool { return isQueued[ino] })
		spec := queue.Spec{Kind: queue.Recall, Group: queue.GatewayGroup, Due: d.env.Now(), Destination: from}
		if err := d.worker.Add(spec, inos); err != nil {
			return err
		}
	}
	return nil
}
