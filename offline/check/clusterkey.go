// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import "scoutfs/quorum/clusterkey"

// checkKey checks the key blocks, which belong to rule 5.
func (c *checker) checkKey() {
	blocks := clusterkey.BlocksOf(c.meta, c.super)
	if _, err := blocks.Load(&c.super.Quorum); err != nil {
		c.err(5, place{structure: clusterkey.Structure, block: clusterkey.FirstBlkno}, "%v", err)
		return
	}
	for _, one := range blocks.Read() {
		p := place{structure: clusterkey.Structure, block: one.Blkno}
		if one.Err != nil {
			c.warn(5, p, "%v", one.Err)
		} else if one.Damaged {
			c.warn(5, p, "the block is damaged, and the other one counts")
		}
	}
}
