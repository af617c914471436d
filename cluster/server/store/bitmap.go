// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"

	"scoutfs/format"
)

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
	chunk := m[b/chunkBlocks]
	if chunk == nil {
		chunk = new([chunkBlocks / 64]uint64)
		m[b/chunkBlocks] = chunk
	}
	word, old := &chunk[b%chunkBlocks/64], chunk[b%chunkBlocks/64]
	*word |= 1 << (b % 64)
	return *word != old
}

// addAll adds the blocks of other.
func (m bitmap) addAll(other bitmap) {
	for nr, chunk := range other {
		if m[nr] == nil {
			m[nr] = new([chunkBlocks / 64]uint64)
		}
		for i, word := range chunk {
			m[nr][i] |= word
		}
	}
}

// removeAll removes the blocks of other, and returns how many of them were in the set.
func (m bitmap) removeAll(other bitmap) (n int) {
	for nr, chunk := range m {
		if gone := other[nr]; gone != nil {
			for i, word := range gone {
				n += bits.OnesCount64(chunk[i] & word)
				chunk[i] &^= word
			}
		}
	}
	return n
}

// word has the bits of the 64 blocks among which b is.
func (m bitmap) word(b format.Blkno) uint64 {
	if chunk := m[b/chunkBlocks]; chunk != nil {
		return chunk[b%chunkBlocks/64]
	}
	return 0
}
