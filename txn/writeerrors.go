// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/format"
)

// writeErrors records the files whose data may be lost because the data device could
// not be flushed. Each open file reports such an error once, as the errseq of the
// Linux kernel does: also if another open file has reported it before, but not if it
// was opened after the first report, since it then sees the data that is there.
// Entries are never removed, because an open file may not call fsync for a long time.
// Only a broken device makes any.
type writeErrors struct {
	opens atomic.Uint32 // open files numbered so far
	any   atomic.Bool   // there are entries

	mu    sync.Mutex
	files map[format.Ino]writeError // 0 is the volume as a whole; guarded by mu
}

// writeError is the error of one file.
type writeError struct {
	reported []uint32 // open files that reported it
	lastOpen uint32   // the newest open file at the first report
}

// report reports whether the open file has to report an error of ino, and records
// that it did.
func (w *writeErrors) report(ino format.Ino, open uint32) bool {
	if !w.any.Load() {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	x, ok := w.files[ino]
	switch {
	case !ok:
		return false
	case len(x.reported) == 0:
		x.lastOpen = w.opens.Load()
	case int32(open-x.lastOpen) > 0 || slices.Contains(x.reported, open):
		return false
	}
	x.reported = append(x.reported, open)
	w.files[ino] = x
	return true
}

// add records a new error of each of the files. It replaces an older one.
func (w *writeErrors) add(files []format.Ino) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.files == nil {
		w.files = make(map[format.Ino]writeError)
	}
	for _, ino := range files {
		w.files[ino] = writeError{}
	}
	w.any.Store(true)
}

// filesWritten returns 0, which is the volume as a whole, and the files whose data
// belongs to transaction seq, which is being committed.
func (c *itemCache) filesWritten(seq uint64) []format.Ino {
	files := []format.Ino{0}
	next := c.dirtyItems()
	for it, ok := next(); ok; it, ok = next() {
		if k := it.key.unpack(); k.Zone == format.ZoneFS && it.hasData(k.Type, seq) &&
			files[len(files)-1] != format.Ino(k.First) {
			files = append(files, format.Ino(k.First))
		}
	}
	return files
}

// hasData reports whether a dirty item of a file shows that data was written in
// transaction seq. The inode shows it by its sequence number. Bringing offline data
// back changes only extents.
func (it *item) hasData(typ uint8, seq uint64) bool {
	switch {
	case it.flags&itemDeletion != 0:
		return false
	case typ == format.TypeInode:
		in, ok := format.LoadInode(it.val, format.MaxVersion)
		return ok && in.DataSeq == seq
	case typ == format.TypeExtent:
		x, ok := format.Load[format.Extent](it.val)
		return ok && x.Flags == 0
	}
	return false
}
