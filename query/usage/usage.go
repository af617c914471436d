// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package usage adds up the space of the files in a view, for 'scoutfs du'. It prints the sums as a
// table, as JSON or as a web page. See doc/guide/query.md#add-up-space.
package usage

import (
	"math/big"
	"math/bits"
	"strconv"

	"scoutfs/base/text"
)

// Bytes is a sum of 128 bits, since three sparse files can have more bytes than 64 bits hold.
type Bytes struct{ hi, lo uint64 }

func ofBlocks(n uint64) Bytes { return Bytes{n >> 52, n << 12} }

func (b Bytes) plus(o Bytes) Bytes {
	lo, carry := bits.Add64(b.lo, o.lo, 0)
	return Bytes{b.hi + o.hi + carry, lo}
}

func (b Bytes) minus(o Bytes) Bytes {
	lo, borrow := bits.Sub64(b.lo, o.lo, 0)
	return Bytes{b.hi - o.hi - borrow, lo}
}

func (b Bytes) float() float64 { return float64(b.hi)*(1<<64) + float64(b.lo) }

// String returns the exact number.
func (b Bytes) String() string {
	if b.hi == 0 {
		return strconv.FormatUint(b.lo, 10)
	}
	n := new(big.Int).SetUint64(b.hi)
	return n.Lsh(n, 64).Or(n, new(big.Int).SetUint64(b.lo)).String()
}

// MarshalJSON returns the exact number.
func (b Bytes) MarshalJSON() ([]byte, error) { return []byte(b.String()), nil }

func (b Bytes) human() string { return text.Size(b.float()) }

// Usage is what some inodes take.
type Usage struct {
	Inodes  uint64 `json:"inodes"`
	Online  Bytes  `json:"online_bytes"`
	Offline Bytes  `json:"offline_bytes"`
	Size    Bytes  `json:"size"`       // the sum of st_size
	DirSize Bytes  `json:"dir_size"`   // the part of Size that is of directories
	Held    uint64 `json:"held_bytes"` // the part of Online that is preallocated, and that du(1) leaves out
}

func (u *Usage) add(o *Usage) {
	u.Inodes += o.Inodes
	u.Held += o.Held
	u.Online, u.Offline = u.Online.plus(o.Online), u.Offline.plus(o.Offline)
	u.Size, u.DirSize = u.Size.plus(o.Size), u.DirSize.plus(o.DirSize)
}

// words returns all numbers, for a temporary file.
func (u *Usage) words() [10]*uint64 {
	return [...]*uint64{
		&u.Inodes, &u.Online.hi, &u.Online.lo, &u.Offline.hi, &u.Offline.lo,
		&u.Size.hi, &u.Size.lo, &u.DirSize.hi, &u.DirSize.lo, &u.Held,
	}
}

func (u *Usage) space() Bytes { return u.Online.plus(u.Offline) }

// rank orders what a page has room for. It grows with each inode, so that many empty files count
// too, and a directory is never below one of its subdirectories.
func (u *Usage) rank() float64 { return u.space().plus(ofBlocks(u.Inodes)).float() }
