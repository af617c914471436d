// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"encoding/binary"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum is the value for a block's CRC field: CRC-32C without the final
// inversion over bytes 4..end. b is the whole block. See doc/reference/format.md#checksums.
func Checksum(b []byte) uint32 { return ^crc32.Checksum(b[4:], castagnoli) }

// CRC32C is CRC-32C of all of b without the final inversion.
func CRC32C(b []byte) uint32 { return ^crc32.Checksum(b, castagnoli) }

// XattrNameHash is the hash in the keys of an xattr's items.
func XattrNameHash(name string) uint32 { return CRC32C(stringBytes(name)) }

const (
	fnvOffset32 = 0x811c9dc5
	fnvPrime32  = 0x01000193
	fnvOffset64 = 0xcbf29ce484222325
	fnvPrime64  = 0x100000001b3
)

// Hash32 is FNV-1a of b.
func Hash32[T string | []byte](b T) uint32 {
	h := uint32(fnvOffset32)
	for i := 0; i < len(b); i++ {
		h = (h ^ uint32(b[i])) * fnvPrime32
	}
	return h
}

// Hash64 is FNV-1a of b.
func Hash64[T string | []byte](b T) uint64 {
	h := uint64(fnvOffset64)
	for i := 0; i < len(b); i++ {
		h = (h ^ uint64(b[i])) * fnvPrime64
	}
	return h
}

// primePower[i] is fnvPrime32 to the power i: what i bytes of zero do to a hash.
var primePower = func() (p [9]uint32) {
	p[0] = 1
	for i := range len(p) - 1 {
		p[i+1] = p[i] * fnvPrime32
	}
	return p
}()

// Hash32 is FNV-1a over the 32 bytes of the encoded key. Runs of zero bytes, of
// which most keys have many, are one multiplication.
func (k *Key) Hash32() uint32 {
	h := hashWord(fnvOffset32, k.First)
	h = hashWord(h, k.Second)
	h = hashWord(h, k.Third)
	return hashWord(h, binary.LittleEndian.Uint64(Bytes(k)[24:]))
}

// LeafHash is [Key.Hash32] as if the padding of the key were zero.
func (k *Key) LeafHash() uint32 {
	h := hashWord(fnvOffset32, k.First)
	h = hashWord(h, k.Second)
	h = hashWord(h, k.Third)
	return hashWord(h, uint64(k.Fourth)|uint64(k.Zone)<<8|uint64(k.Type)<<16)
}

// hashWord adds the eight bytes of v to a hash.
func hashWord(h uint32, v uint64) uint32 {
	zeros := 8
	for ; v != 0; v >>= 8 {
		h = (h ^ uint32(v&0xff)) * fnvPrime32
		zeros--
	}
	return h * primePower[zeros]
}

// Hash64 is FNV-1a over the 32 bytes of the encoded key.
func (k *Key) Hash64() uint64 { return Hash64(Bytes(k)) }

// BloomBitNrs returns the three bits of a bloom block for the lock with start key k.
// See doc/reference/format.md#bloom-filters.
func BloomBitNrs(k *Key) (nrs [3]uint32) {
	h := k.Hash64()
	for i := range nrs {
		nrs[i] = uint32(h) % BloomBits
		h >>= 19
	}
	return nrs
}

// NameHash is the hash of a directory entry's name: in the high half 32
// of the name's bits, in the low half FNV-1a.
// See doc/reference/format.md#name-hash.
func NameHash(name string) uint64 { return uint64(fingerprint(name))<<32 | uint64(Hash32(name)) }

// fingerprint is 32 of a name's bits, at equal distances. Each quarter of the name gives one byte,
// from the same places, so all four are taken at once.
func fingerprint(name string) (sample uint32) {
	step := uint(len(name)) / 4 // bits from one to the next, and also bytes of a quarter
	if step <= 1 {
		var first [4]byte
		copy(first[:], name)
		return binary.BigEndian.Uint32(first[:])
	}
	for bit := uint(0); bit < 8*step; {
		i := bit / 8
		four := uint32(name[i])<<24 | uint32(name[i+step])<<16 | uint32(name[i+2*step])<<8 | uint32(name[i+3*step])
		for ; bit/8 == i; bit += step {
			sample = sample<<1 | four>>(7-bit%8)&0x01010101
		}
	}
	return sample
}
