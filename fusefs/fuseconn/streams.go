// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/host/process"
)

// A stream has up to 16 large READs under way, and only a few entries have given memory. In small
// pages, the device gets 256 pieces for each READ, which the kernel pins and marks one by one. And
// on the reader's own CPU, the copy of each reply interrupts the reader. So the entries of a stream
// take huge pages, and their workers may use any CPU.

// streamPages is how many huge pages the streams of a connection may add to those of idle entries.
// Half of each page is unused, and further entries stay in small pages.
const streamPages = 64

// growableMemory returns a payload in small pages that can become one huge page.
func growableMemory() memory {
	room, err := process.MapFixedHuge()
	if err != nil {
		return memory{b: mapped(MaxWrite)}
	}
	return growableIn(room)
}

func growableIn(room []byte) memory {
	m := memory{b: room[:MaxWrite:MaxWrite], room: room}
	m.renew(unix.MADV_NOHUGEPAGE) // some hosts give huge pages to all memory
	return m
}

// renew discards the contents. Where the kernel has no huge pages, the memory works all the same.
func (m *memory) renew(advice int) {
	_ = unix.Madvise(m.room, advice)
	_ = unix.Madvise(m.room, unix.MADV_DONTNEED)
	m.isHuge = advice == unix.MADV_HUGEPAGE
}

// readSize returns how many bytes the entry's request reads, or 0 if it is no READ.
func (e *entry) readSize() uint32 {
	const sizeOffset = 16
	if e.opcode() != opRead {
		return 0
	}
	return binary.LittleEndian.Uint32(e.header.op[sizeOffset:])
}

// isReadahead reports whether the request is a READ of the greatest size that fills cached pages.
func (e *entry) isReadahead() bool {
	const flagsOffset = 20
	isDirect := binary.LittleEndian.Uint32(e.header.op[flagsOffset:])&fuse.READ_LOCKOWNER != 0
	return e.readSize() == MaxWrite && !isDirect
}

// takeHugePage precedes the handling of a request. If that is a large READ, the entry keeps a huge
// page until it is parked or has to wait.
func (e *entry) takeHugePage() {
	m, u := &e.payload, e.queue.u
	if m.room == nil || m.isHuge || e.readSize() <= MaxWrite/2 {
		return
	}
	if most := streamPages + spareEntries*len(u.queues); int(u.hugePages.Add(1)) > most {
		u.hugePages.Add(-1)
		return
	}
	m.renew(unix.MADV_HUGEPAGE)
}

func (e *entry) giveHugePageBack() {
	e.payload.renew(unix.MADV_NOHUGEPAGE)
	e.queue.u.hugePages.Add(-1)
}

// chooseCPUs lets the worker's thread run on any CPU while its requests are readahead, for which no
// program waits yet. Other requests are served on the CPU of their program.
func (w *worker) chooseCPUs() {
	roams := w.e.isReadahead()
	if w.back == nil || roams == w.roams {
		return
	}
	w.roams = roams
	if roams {
		_ = unix.SchedSetaffinity(0, &w.q.u.cpus)
	} else {
		w.q.pinThread()
	}
}
