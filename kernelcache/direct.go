// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"sync"

	"scoutfs/format"
	"scoutfs/fuseconn"
	"scoutfs/volume"
)

// direct is a READ or WRITE that bypasses the kernel's pages, and whose device operation the transport submits.
type direct struct {
	cache  *Cache
	caller volume.Caller
	vol    volume.Transfer
	write  *transfer // nil for a read

	ended, done bool // what vol has returned
}

var directPool = sync.Pool{New: func() any { return new(direct) }}

// StartDirect begins a read or write of a handle that bypasses the kernel's pages. It returns nil if that would wait, or is more than
// one operation of the device.
func (f *Files) StartDirect(c volume.Caller, ino format.Ino, off int64, buf []byte, write bool) fuseconn.Transfer {
	k := f.cache
	if k == nil || write && k.mayHavePages(ino) {
		return nil
	}
	d := directPool.Get().(*direct)
	*d = direct{cache: k, caller: c}
	if !f.vol.StartTransfer(&d.vol, &d.caller, ino, off, buf, write) {
		directPool.Put(d)
		return nil
	}
	if write {
		d.write = k.transfers.begin(transfer{ino: ino, write: true, bypass: true}, off, int64(len(buf)))
	}
	return d
}

// mayHavePages reports whether the kernel may have pages of the range of a write that bypasses them.
func (k *Cache) mayHavePages(ino format.Ino) bool {
	return k.IsOlder(bypassMinor) || k.transfers.readRecently(ino)
}

// Target implements [fuseconn.Transfer].
func (d *direct) Target() (fd int, off int64) { return d.vol.FD, d.vol.Op.Off }

// TryFinish implements [fuseconn.Transfer].
func (d *direct) TryFinish(err error) bool {
	d.vol.Op.Err = err
	if d.done, d.ended = d.vol.TryFinish(); !d.done || d.hasStalePages() {
		return false
	}
	d.free()
	return true
}

// Finish implements [fuseconn.Transfer].
func (d *direct) Finish() bool {
	defer d.free()
	if !d.ended {
		d.done = d.vol.Finish()
	}
	if w := d.write; d.hasStalePages() {
		d.cache.invalidatePages(w.ino, byteRange{w.from, w.to})
		d.cache.awaitReaders(w.ino)
	}
	return d.done
}

// hasStalePages reports whether the kernel may have read pages before the data of a write was in the file.
func (d *direct) hasStalePages() bool {
	if d.write == nil {
		return false
	}
	during, before := d.write.stale()
	return during.to > 0 || before.to > 0 || d.cache.mayHavePages(d.write.ino)
}

func (d *direct) free() {
	if d.write != nil {
		d.write.end()
	}
	directPool.Put(d)
}
