// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"sync"

	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// direct is a READ or WRITE that bypasses the kernel's pages, and whose device operation the
// transport submits.
type direct struct {
	cache  *Cache
	caller volume.Caller
	vol    volume.Transfer
	write  bool
	pages  coherence.Transfer // used only by a write

	ended, done bool // what vol has returned
}

var directPool = sync.Pool{New: func() any { return new(direct) }}

// StartDirect begins a read or write of a handle that bypasses the kernel's pages. It returns nil
// if that would wait, or is more than one operation of the device.
func (f *Files) StartDirect(c volume.Caller, ino format.Ino, off int64, buf []byte, write bool) fuseconn.Transfer {
	k := f.cache
	if k == nil || write && (k.inodes.MayHavePages(ino) || k.inodes.MayBeOldEnd(ino, off)) {
		return nil
	}
	d := directPool.Get().(*direct)
	*d = direct{cache: k, caller: c, write: write}
	if !f.vol.StartTransfer(&d.vol, &d.caller, ino, off, buf, write) {
		directPool.Put(d)
		return nil
	}
	if write {
		k.inodes.BeginWrite(&d.pages, coherence.Write{Ino: ino, Off: off, N: int64(len(buf)), Bypass: true})
	}
	return d
}

// Target implements [fuseconn.Transfer].
func (d *direct) Target() (fd int, off int64) { return d.vol.FD, d.vol.Op.Off }

// TryFinish implements [fuseconn.Transfer].
func (d *direct) TryFinish(err error) bool {
	d.vol.Op.Err = err
	if d.done, d.ended = d.vol.TryFinish(); !d.done || d.write && d.cache.inodes.HasStalePages(&d.pages) {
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
	if d.write {
		d.cache.inodes.DropStalePages(&d.pages)
	}
	return d.done
}

func (d *direct) free() {
	if d.write {
		d.pages.End()
	}
	directPool.Put(d)
}
