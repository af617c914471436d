// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"syscall"

	"scoutfs/format"
)

// Write is a WRITE request that is not writeback.
type Write struct {
	Ino    format.Ino
	Thread int32
	Off, N int64 // bytes; for an append, Off is the end of the file as the kernel knows it
	Bypass bool  // the data bypasses the kernel's pages
	Append bool  // the data goes to the end that the file has in the cluster
	Direct bool  // the program has asked for O_DIRECT
	Lent   bool  // the data is in pages that the kernel has lent, and the daemon cannot read it

	Mappable bool   // [Rules.IsMappable] is true, and Bypass is not
	Caller   Caller // may be nil

	Tail       int64 // the size of the file, if the write extends its last page; see [Rules.ExposeTail]
	isTailRead bool  // a READ has brought that page since its last drop
}

func (w Write) bytes() byteRange { return byteRange{w.Off, w.Off + w.N} }

// part returns the bytes of a write that lie in x, and their offset in the file.
func (w Write) part(data []byte, x byteRange) ([]byte, int64) {
	from, to := max(w.Off, x.from), min(w.Off+w.N, x.to)
	if from >= to {
		return nil, 0
	}
	return data[from-w.Off : to-w.Off], from
}

// Stored is the result of a write to the volume.
type Stored struct {
	N       int    // bytes that were written
	Size    uint64 // the size of the file after the write
	Err     error
	Repeats bool // the kernel gets no reply, since the request will be served again
}

// Write serves a WRITE, with the memory of t. size reads the size of the file, and store writes
// data at its offset or appends it. Afterwards the kernel has no page and no size that the write
// has made wrong.
func (k *Cache) Write(
	t *Transfer, w Write, data []byte, size func() (uint64, error), store func(appends bool) Stored,
) Stored {
	var s Stored
	k.BeginWrite(t, w)
	isAdmitted := w.Append // the flags of the call may correct w.Append
	if isAdmitted {
		k.admitAppend(t)
	}
	// The parts of a long append can arrive in any order, so each waits for the one before.
	if !t.append || k.awaitPrevious(t, size) {
		s = k.placeAndStore(t, &w, data, store)
	}
	failed := int64(s.N) < w.N && !s.Repeats
	if failed {
		k.refuseLaterParts(t)
	}
	if failed && !w.Bypass && !w.Direct {
		k.dropUnwritten(w, s.N)
	}
	if s.Repeats { // its call keeps the inode's lock, so a revocation must not wait for that
		k.appends.close(w.Ino)
	} else if isAdmitted {
		k.appends.noteServed(w.Ino)
	}
	t.End()
	if failed && (w.Direct || w.Bypass) {
		// After an asynchronous write beyond the end has failed, the kernel truncates the file to
		// the size that it knows. That would remove what another mount has written since.
		if n, err := size(); err == nil {
			k.conn.Grow(w.Ino, n)
		}
	}
	if s.Err == errOldEnd && t.isPlaced && t.fileSize < w.Off {
		w := w // only this copy moves to the heap
		k.tasks.Go(func() { k.forgetOldEnd(w) })
	}
	k.correctEnd(w, s.N, s.Size)
	return s
}

// dropUnwritten precedes the reply to a buffered write of which only n bytes are in the file. Older
// kernels then mark its pages as not valid, even dirty ones, and the next READ replaces what a
// mapping has stored there. Newer ones keep the refused bytes in them.
func (k *Cache) dropUnwritten(w Write, n int) {
	refused := byteRange{w.Off + int64(n), w.Off + w.N}
	if w.Mappable {
		k.tryFlush(w.Ino, refused, lastPageWait.IsOver, func() {})
	} else { // no page is dirty, so a drop that blocks is waiting for this write
		k.tryInvalidate(w.Ino, refused)
	}
}

// placeAndStore is the part of [Cache.Write] that runs when it is the turn of t. It corrects
// w.Append.
func (k *Cache) placeAndStore(t *Transfer, w *Write, data []byte, store func(appends bool) Stored) Stored {
	k.transfers.noteReturn(w.Ino)
	if !w.Bypass && !w.Lent {
		exposed, ok := k.restoreZeros(*w, data)
		if !ok {
			refusedWrites.Add(1)
			return Stored{Err: syscall.EINTR}
		}
		if exposed.to > 0 {
			p := k.keepPatch(w.Ino, w.Off, data, exposed)
			defer k.flushPatched(p, lastPageWait.IsOver)
		}
	}
	s := k.store(t, *w, data, store)
	if s.Err != ErrPlace {
		return s
	}
	appends, err := k.place(t, *w)
	if err != nil {
		return Stored{Err: err}
	}
	w.Append = appends
	t.setAppend(appends)
	return k.store(t, *w, data, store)
}

// setAppend corrects what a WRITE was taken for.
func (t *Transfer) setAppend(appends bool) {
	s := t.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	t.append = t.bypass && appends
	s.removePatchLocked(&t.patch)
}

// store is one attempt of [Cache.placeAndStore].
func (k *Cache) store(t *Transfer, w Write, data []byte, store func(appends bool) Stored) Stored {
	// As on other file systems, a program with O_DIRECT has to keep its writes apart from mappings.
	protected := !w.Direct && !w.Lent
	if protected && !w.Append {
		k.protect(t, w.Off, data)
	}
	s := store(w.Append)
	if s.Err == ErrPlace {
		return s
	}
	if protected && w.Append && s.N > 0 { // the offset of an append is known only now
		k.protect(t, int64(s.Size)-int64(s.N), data[:s.N])
	}
	if w.Bypass { // until it returns, a stat may clear these bytes in a page
		k.awaitStats(w.Ino, correctWait, anyStat)
	}
	dropped := k.written(t, s.N, s.Size)
	if protected && s.N > 0 && dropped && k.settle(t, s.Size) { // the protection must outlast the writeback
		k.conn.SyncPages([]format.Ino{w.Ino})
	}
	return s
}

// BeginWrite notes a WRITE, before it asks for the cluster lock. Only a direct write that the
// transport submits itself needs to call it.
func (k *Cache) BeginWrite(t *Transfer, w Write) {
	*t = Transfer{ino: w.Ino, tid: w.Thread, write: true, bypass: w.Bypass, append: w.Bypass && w.Append}
	k.NoteLoss(w.Ino)
	k.transfers.begin(t, w.Off, w.N)
}

// written follows the write of n bytes, after which the file has size bytes. It drops the pages
// that the kernel may have read before the data was in the file, and reports whether there may have
// been any.
func (k *Cache) written(t *Transfer, n int, size uint64) (dropped bool) {
	off := t.off
	if t.append && n > 0 {
		k.appendEnds.set(t.ino, appendEnd{off: off + int64(n)})
		off = int64(size) - int64(n)
	}
	t.isEarly = off < t.off
	k.transfers.updateWritten(t.ino, func(f *writtenFile) { f.late = t.asLateWrite() })
	during, before := t.stale()
	switch {
	case t.bypass && k.MayHavePages(t.ino):
		k.dropBypassed(t.ino, byteRange{off, off + t.n})
		return true
	case before.to > 0 && t.patch.data != nil:
		k.dropReread(t, before)
	case before.to > 0:
		k.tryInvalidate(t.ino, before)
	}
	if during.to > 0 {
		k.invalidatePages(t.ino, during)
	}
	return t.bypass || during.to > 0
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

// DropStalePages is the last step of a direct write that the transport has submitted itself.
func (k *Cache) DropStalePages(t *Transfer) {
	if k.HasStalePages(t) {
		k.dropBypassed(t.ino, byteRange{t.from, t.to})
	}
}

// correctEnd precedes the reply to a write of n bytes, after which the file has size bytes. If an
// append did not go where the kernel expected, its pages there are wrong, and so is its size. It
// would learn a greater size from the next GETATTR, but ignores the reply if another mount appends
// meanwhile, and the application would not find its own data. overlong.go explains a smaller one.
func (k *Cache) correctEnd(w Write, n int, size uint64) {
	if n == 0 || !w.Append || int64(size)-int64(n) == w.Off {
		return
	}
	ino := w.Ino
	var correct func()
	if int64(size)-int64(n) < w.Off {
		correct = func() { k.forgetOldEnd(w) }
	} else {
		p := k.pending.begin(ino).lower(size)
		correct = func() {
			k.GrowPending(p)
			p.end()
			k.invalidateInode(ino, true)
		}
	}
	if w.Bypass {
		correct()
	} else { // O_APPEND was set on an open file, and the kernel may keep a page locked until the reply
		k.tasks.Go(correct)
	}
}
