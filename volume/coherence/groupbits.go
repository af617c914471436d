// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"math/bits"

	"scoutfs/format"
)

// group is the lock group of an inode.
func group(ino format.Ino) uint64 { return uint64(ino) / format.LockGroup }

// GroupBits has a bit for each inode of a lock group.
type GroupBits [format.LockGroup / 64]uint64

// Has reports whether the bit of ino is set.
func (b *GroupBits) Has(ino format.Ino) bool { return b[ino%format.LockGroup/64]>>(ino%64)&1 != 0 }

// Set sets the bit of ino.
func (b *GroupBits) Set(ino format.Ino) { b[ino%format.LockGroup/64] |= 1 << (ino % 64) }

// Clear clears the bit of ino.
func (b *GroupBits) Clear(ino format.Ino) { b[ino%format.LockGroup/64] &^= 1 << (ino % 64) }

func (b *GroupBits) list(grp uint64) (inos []format.Ino) {
	for i, word := range b {
		for ; word != 0; word &= word - 1 {
			inos = append(inos, format.Ino(grp*format.LockGroup)+format.Ino(64*i+bits.TrailingZeros64(word)))
		}
	}
	return inos
}
