// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simdisk

import "bytes"

// scrambled is what a discarded sector reads as. A real device may return anything, and zeros
// could pass for the contents of a file.
var scrambled = (*sector)(bytes.Repeat([]byte{0xdc}, sectorSize))

// Trim discards n bytes at off: the sectors there that were ever written are scrambled, also for a
// power cut that follows at once.
func (o *Opener) Trim(off, n int64) error {
	if err := o.usable(); err != nil {
		return err
	}
	f := FaultOp{Write: true, Trim: true, Off: off, Len: int(n), Opener: o.name}
	return o.perform(&f, func() { o.d.scramble(off/sectorSize, (off+n)/sectorSize) })
}

func (d *Disk) scramble(first, end int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for nr := range d.pending {
		if first <= nr && nr < end {
			delete(d.pending, nr)
			d.durable[nr] = scrambled
		}
	}
	for nr := range d.durable {
		if first <= nr && nr < end {
			d.durable[nr] = scrambled
		}
	}
}

// Allocated is how many sectors from off on a thin device would store: those that were written, and
// were not discarded since.
func (d *Disk) Allocated(off int64) (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for nr, s := range d.durable {
		if nr*sectorSize >= off && s != scrambled && d.pending[nr] == nil {
			n++
		}
	}
	for nr := range d.pending {
		if nr*sectorSize >= off {
			n++
		}
	}
	return n
}
