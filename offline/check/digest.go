// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"hash/maphash"
	"math/bits"
	"math/rand/v2"

	"scoutfs/format"
)

// digest compares two sides that must have equal contents, such as inodes and their index items,
// in a few words of memory. Each side toggles its elements, so that the result is 0 if they
// agree. A digest cannot locate a difference; then an exact checker reads the volume again and
// keeps the elements of one side until it has read the other. Two different sides have the same
// digest once in 2^64 runs.
type digest struct {
	sum   uint64
	key   [4]uint64 // random, so that no volume can be crafted to have equal digests
	bytes maphash.Seed
}

// side identifies a pair of sides, so that elements of different pairs do not cancel each other.
type side uint64

const (
	sideMetaSeq side = iota + 1 // index items by meta_seq, and inodes
	sideDataSeq
	sideXattrIndex // xattr index items, and xattrs
	sideSrch       // srch entries, and xattrs
	sideReaddir    // entries by name, and by position
	sideBackref    // entries by name, and backrefs
	sideFree       // free extents by position, and by size
)

func newDigest() digest {
	return digest{key: [4]uint64{rand.Uint64(), rand.Uint64(), rand.Uint64(), rand.Uint64()}, bytes: maphash.MakeSeed()}
}

// toggle adds an element that is missing, and removes one that is present.
func (d *digest) toggle(s side, ino format.Ino, a, b, c uint64) {
	d.sum ^= fold(fold(uint64(ino)^d.key[0], a^d.key[1])^uint64(s), fold(b^d.key[2], c^d.key[3])^d.key[0])
}

func fold(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	return hi ^ lo
}

// of returns the hash of an item's value.
func (d *digest) of(val []byte) uint64 { return maphash.Bytes(d.bytes, val) }
