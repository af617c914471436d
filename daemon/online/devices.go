// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package online

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

const (
	rereads     = 5
	rereadPause = 10 * time.Millisecond
)

// steady is a device that other hosts write to. No pin covers the super block and the quorum
// blocks, which are overwritten in place, so a read of them can be torn. steady repeats such a
// read, and one that fails.
type steady struct{ block.Device }

// Do implements [block.Device].
func (d steady) Do(ops []block.Op) (first error) {
	_ = d.Device.Do(ops) // each operation has its own error
	for i := range ops {
		for try := 0; try < rereads && (ops[i].Err != nil || mayBeTorn(ops[i].Buf)); try++ {
			time.Sleep(rereadPause)
			_ = d.Device.Do(ops[i : i+1])
		}
		if first == nil {
			first = ops[i].Err
		}
	}
	return first
}

func mayBeTorn(b []byte) bool {
	return len(b) == format.SmallSize && binary.LittleEndian.Uint32(b) != format.Checksum(b) &&
		slices.ContainsFunc(b, func(c byte) bool { return c != 0 })
}

// paced is a device that is read at a limited rate.
type paced struct {
	block.Device
	rate uint64 // bytes a second

	mu   sync.Mutex
	next time.Time // the time when the next batch may start; guarded by mu
}

// Do implements [block.Device].
func (d *paced) Do(ops []block.Op) error {
	var bytes int
	for i := range ops {
		bytes += len(ops[i].Buf)
	}
	d.mu.Lock()
	wait := max(time.Until(d.next), 0)
	d.next = time.Now().Add(wait + time.Duration(bytes)*time.Second/time.Duration(d.rate))
	d.mu.Unlock()
	time.Sleep(wait)
	return d.Device.Do(ops)
}
