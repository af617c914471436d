// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"

	"scoutfs/format"
)

// A mapping can read a page and make it dirty while a WRITE that bypasses the page is under way.
// Writeback sends the whole page, and would undo that WRITE. So until the WRITE has dropped its
// pages, its bytes replace those of each writeback. See
// doc/design/locking.md#writes-beside-a-mapping.

// writeback is a WRITE of dirty pages that is being served.
type writeback struct {
	ino    format.Ino
	bytes  byteRange
	served chan struct{}
}

// BeginWriteback puts the bytes of the protected writes into data, which the kernel writes back at
// off. end follows when data is in the file.
func (k *Cache) BeginWriteback(ino format.Ino, off int64, data []byte) (end func()) {
	w := Write{Off: off, N: int64(len(data))}
	own := writeback{ino, byteRange{off, off + w.N}, make(chan struct{})}
	s := k.transfers.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.written[ino]; ok {
		f.mapped = true
		s.written[ino] = f
	}
	for _, t := range s.list {
		if t.ino != ino {
			continue
		}
		if stale, at := w.part(data, byteRange{t.dataOff, t.dataOff + int64(len(t.data))}); stale != nil {
			copy(stale, t.data[at-t.dataOff:])
		}
	}
	s.writebacks = append(s.writebacks, own)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.writebacks = slices.DeleteFunc(s.writebacks, func(x writeback) bool { return x == own })
		close(own.served)
	}
}

// protect keeps writeback from undoing a write of data at off, until [Transfer.End]. It waits for
// writeback of these bytes that has begun.
func (k *Cache) protect(t *Transfer, off int64, data []byte) {
	var earlier []chan struct{}
	s := t.shard
	s.mu.Lock()
	t.dataOff, t.data = off, data
	for _, w := range s.writebacks {
		if w.ino == t.ino && w.bytes.to > off && w.bytes.from < off+int64(len(data)) {
			earlier = append(earlier, w.served)
		}
	}
	s.mu.Unlock()
	for _, served := range earlier {
		k.tasks.Wait(noLimit, served, nil)
	}
}

// settle follows [Cache.written] for a protected write, after which the file has size bytes. It
// reports whether mappings store to the file. The caller then waits for the writeback of the
// dropped pages.
//
// Writeback also clears a page behind the kernel's size, which grows only when the writing thread
// continues. So the kernel gets the new size now, and the page is dropped once more.
func (k *Cache) settle(t *Transfer, size uint64) (mapped bool) {
	t.shard.mu.Lock()
	mapped = t.shard.written[t.ino].mapped
	t.shard.mu.Unlock()
	if end := t.dataOff + int64(len(t.data)); mapped && t.dataOff%pageSize != 0 && uint64(end) == size {
		k.Grow(t.ino, size)
		k.invalidatePages(t.ino, tailOf(t.dataOff))
	}
	return mapped
}
