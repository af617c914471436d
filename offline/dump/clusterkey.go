// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package dump

import (
	"fmt"
	"syscall"

	"scoutfs/quorum/clusterkey"
)

// keyBlocks prints the blocks of the cluster key without their secrets. A volume that never had a
// key gets no line.
func (p *printer) keyBlocks() {
	for _, c := range clusterkey.BlocksOf(p.dev, &p.super).Read() {
		switch {
		case c.Err != nil:
			p.f("cluster key blkno %d\n  cannot be read: %v\n", c.Blkno, c.Err)
			p.keep(fmt.Errorf("dump: %w", c.Err))
		case c.Damaged:
			p.f("cluster key blkno %d\n  the block is damaged\n", c.Blkno)
			p.keep(fmt.Errorf("dump: block %d of the cluster key is damaged: %w", c.Blkno, syscall.EIO))
		case c.IsValid():
			p.f("cluster key blkno %d\n  %v\n", c.Blkno, c.State)
			p.put("cluster_key", c.Blkno, &struct {
				Mode                  clusterkey.Mode
				KeyNumber, Generation uint64
			}{c.State.Mode(), c.State.Number(), c.State.Generation()})
		}
	}
}
