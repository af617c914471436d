// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// word is what a job with verify writes at an offset of a file.
func (j *Job) word(off int64) uint64 { return (uint64(off) + j.Seed) * 0x9e3779b97f4a7c15 }

// mark fills a block with what [Job.verify] expects at an offset, if the job verifies.
func (j *Job) mark(b []byte, off int64) {
	for i := 0; j.Verify && i+8 <= len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], j.word(off+int64(i)))
	}
}

// verify checks a block that was read, if the job verifies.
func (j *Job) verify(b []byte, off int64) error {
	for i := 0; j.Verify && i+8 <= len(b); i += 8 {
		if got, want := binary.LittleEndian.Uint64(b[i:]), j.word(off+int64(i)); got != want {
			return fmt.Errorf("the byte at %d begins %016x, not %016x: "+
				"it is not what a job with verify and randseed=%d has written", off+int64(i), got, want, j.Seed)
		}
	}
	return nil
}

// written has the offsets of the blocks that one worker of a job with verify has written.
type written map[int64]bool

// add marks a block that is about to be written.
func (w written) add(j *Job, b []byte, off int64) {
	if j.Verify {
		j.mark(b, off)
		w[off] = true
	}
}

// readBack reads each block into buf and checks it.
func (w written) readBack(j *Job, buf []byte, read func(off int64) error) error {
	for _, off := range slices.Sorted(maps.Keys(w)) {
		clear(buf)
		if err := read(off); err != nil {
			return fmt.Errorf("read back the block at %d: %w", off, err)
		}
		if err := j.verify(buf, off); err != nil {
			return err
		}
	}
	return nil
}
