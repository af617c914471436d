// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

// maxFiles is the most that a policy allows for one object.
const maxFiles = 1_000_000

// roundWaves is how many objects a round has for each that it writes at once. So the objects of one
// wave are read back while those of the next one are written.
const roundWaves = 2

// limits bound the objects and the rounds of one destination.
type limits struct {
	size    int64 // the bytes in an object
	files   int   // the files in an object
	memory  int   // the bytes of memory for a round
	width   int   // the objects that are written at once
	atOnce  int   // the objects that are written or read back at once
	objects int   // a round takes data for so many objects, and leaves the rest to other agents
	rounds  int   // the rounds that run at once
}

// limitsFor raises all limits of the policy in proportion if a destination asks for larger objects.
func (c *Copier) limitsFor(to string) limits {
	o := c.dir.Policy().Objects
	size := max(o.Size.Bytes, c.destinations.Traits(to).ObjectSize)
	files := min(int64(o.Files)*(size/o.Size.Bytes), maxFiles)
	l := limits{size: size, files: int(files), memory: roundMemory * min(int(files)/o.Files, 16)}
	l.width = c.destinations.Objects(to)
	l.objects = roundWaves * l.width
	l.atOnce = l.objects
	l.rounds = 2
	if c.destinations.Traits(to).HasDrives() || l.width == 1 {
		l.atOnce = l.width
		l.rounds = 1
	}
	if writers := c.destinations.Traits(to).Writers; writers > 0 {
		l.objects = spoolObjects
		l.rounds = 1 + 2*writers
	}
	return l
}

// readsBeside reports whether objects are read back while others are written.
func (l limits) readsBeside() bool { return l.atOnce > l.width }

// batch is how many inodes are worked on at once.
func (l limits) batch() int { return max(l.files, minBatch) }
