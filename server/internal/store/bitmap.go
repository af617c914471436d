// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import "scoutfs/format"

// chunkBlocks is how many blocks a chunk of a bitmap covers: 256 MiB of the device in 512 bytes.
const chunkBlocks = 4096

// bitmap is a set of metadata blocks. Parts of the device without any take no memory.
type bitmap map[format.Blkno]*[chunkBlocks / 64]uint64

func (m bitmap) has(b format.Blkno) bool {
	chunk := m[b/chunkBlocks]
	return chunk != nil && chunk[b%chunkBlocks/64]>>(b%64)&1 != 0
}

// add reports whether the block is new.
func (m bitmap) add(b format.Blkno) bool {
	if m.has(b) {
		return false
	}
	if m[b/chunkBlocks] == nil {
		m[b/chunkBlocks] = new([chunkBlocks / 64]uint64)
	}
	m[b/chunkBlocks][b%chunkBlocks/64] |= 1 << (b % 64)
	return true
}

// remove reports whether the block was in the set.
func (m bitmap) remove(b format.Blkno) bool {
	if !m.has(b) {
		return false
	}
	m[b/chunkBlocks][b%chunkBlocks/64] &^= 1 << (b % 64)
	return true
}

// word has the bits of the 64 blocks among which b is.
func (m bitmap) word(b format.Blkno) uint64 {
	if chunk := m[b/chunkBlocks]; chunk != nil {
		return chunk[b%chunkBlocks/64]
	}
	return 0
}
