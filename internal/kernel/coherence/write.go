// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import "scoutfs/format"

// Write is a WRITE request that is not writeback.
type Write struct {
	Ino    format.Ino
	Thread int32
	Off, N int64 // bytes; for an append, Off is the end of the file as the kernel knows it
	Bypass bool  // the data bypasses the kernel's pages
	Append bool  // the data goes to the end that the file has in the cluster
}

// BeginWrite notes a WRITE, before it asks for the cluster lock.
func (k *Cache) BeginWrite(t *Transfer, w Write) {
	*t = Transfer{ino: w.Ino, tid: w.Thread, write: true, bypass: w.Bypass, append: w.Bypass && w.Append}
	k.NoteLoss(w.Ino)
	if t.append && k.conn.KeepsDropped() {
		k.appended.set(w.Ino, true)
	}
	k.transfers.begin(t, w.Off, w.N)
}

// AwaitTurn precedes the write to the file. An append waits here for its earlier parts. size reads
// the size of the file. If the result is false, nothing may be written, and [Cache.Failed] follows.
func (k *Cache) AwaitTurn(t *Transfer, size func() (uint64, error)) bool {
	return !t.append || k.awaitPrevious(t, size)
}

// Written follows the write of n bytes, after which the file has size bytes. It drops the pages
// that the kernel may have read before the data was in the file. [Transfer.End] follows.
func (k *Cache) Written(t *Transfer, n int, size uint64) {
	off := t.off
	if t.append && n > 0 {
		k.appendEnds.set(t.ino, appendEnd{off: off + int64(n)})
		off = int64(size) - int64(n)
	}
	during, before := t.stale()
	switch {
	case t.bypass && k.MayHavePages(t.ino):
		k.dropBypassed(t.ino, byteRange{off, off + t.n})
		return
	case before.to > 0:
		k.tryInvalidate(t.ino, before)
	}
	if during.to > 0 {
		k.dropStale(t.ino, during)
	}
}

func (k *Cache) dropStale(ino format.Ino, x byteRange) {
	k.invalidatePages(ino, x)
	k.threads.AwaitReaders(ino) // a thread that already has such a page uses the size that is known then
	if k.conn.KeepsDropped() {
		k.awaitSleepers(ino)
	}
}

// MayHavePages reports whether the kernel may have pages of the range of a write that bypasses
// them.
func (k *Cache) MayHavePages(ino format.Ino) bool {
	return !k.conn.DropsBypassed() || k.transfers.mayHaveRead(ino)
}

// HasStalePages reports whether the kernel may have read pages before the data of a direct write
// was in the file. It does not block.
func (k *Cache) HasStalePages(t *Transfer) bool {
	during, before := t.stale()
	return during.to > 0 || before.to > 0 || k.MayHavePages(t.ino)
}

// DropStalePages is [Cache.Written] for a direct write that the transport has submitted itself.
func (k *Cache) DropStalePages(t *Transfer) {
	if k.HasStalePages(t) {
		k.dropBypassed(t.ino, byteRange{t.from, t.to})
	}
}

// CorrectEnd precedes the reply to a write of n bytes, after which the file has size bytes. If an
// append did not go where the kernel expected, its pages there are wrong, and its size is too
// small. It would learn the size from the next GETATTR, but ignores the reply if another mount
// appends meanwhile, and the application would not find its own data.
func (k *Cache) CorrectEnd(w Write, n int, size uint64) {
	if n == 0 || !w.Append || int64(size)-int64(n) == w.Off {
		return
	}
	ino := w.Ino
	if int64(size)-int64(n) < w.Off {
		k.markOverlong(ino)
	}
	p := k.pending.begin(ino).lower(size)
	correct := func() {
		k.GrowPending(p)
		p.end()
		k.invalidateInode(ino, true)
	}
	if w.Bypass {
		correct()
	} else { // O_APPEND was set on an open file, and the kernel may keep a page locked until the reply
		k.tasks.Go(correct)
	}
}
