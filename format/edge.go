// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

// The edges of a device are its first and its last MiB. Partitioning tools, installers and a
// mistaken dd overwrite them, so they are allocated last. See doc/reference/format.md#edges.
const (
	MetaEdge Blkno = 1 << 20 >> LargeShift // metadata blocks of one edge
	DataEdge Blkno = 1 << 20 >> SmallShift // data blocks of one edge
)

// InnerMeta returns the part of an extent that lies between the edges of a metadata device with
// total blocks. Its length may be 0.
func InnerMeta(start Blkno, n, total uint64) (Blkno, uint64) {
	first := max(start, MetaEdge)
	end := min(start+Blkno(n), Blkno(total)-MetaEdge)
	return first, uint64(max(first, end) - first)
}
