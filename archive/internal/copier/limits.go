// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

// maxFiles is the most that a policy allows for one object.
const maxFiles = 1_000_000

// limits bound the objects and the rounds of one destination.
type limits struct {
	size   int64 // the bytes in an object
	files  int   // the files in an object
	memory int   // the bytes of memory for a round
}

// limitsFor raises all limits of the policy in proportion if a destination asks for larger objects.
func (c *Copier) limitsFor(to string) limits {
	o := c.dir.Policy().Objects
	size := max(o.Size.Bytes, c.destinations.Traits(to).ObjectSize)
	files := min(int64(o.Files)*(size/o.Size.Bytes), maxFiles)
	return limits{size: size, files: int(files), memory: roundMemory * min(int(files)/o.Files, 16)}
}

// batch is how many inodes are worked on at once.
func (l limits) batch() int { return max(l.files, minBatch) }
