// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"errors"

	"golang.org/x/sys/unix"

	"scoutfs/block/zerocopy"
)

// The kernel puts lent pages into the ring that has fetched their request, and takes them out of
// the ring that answers it. So on a connection with pools a ring serves one entry at a time, and an
// entry with pages keeps its ring until the reply.

// pooledEntry makes an entry of a queue with a pool.
func (q *queue) pooledEntry(short []byte) *entry {
	shadow := q.u.pools.shadows.Part(q.cpu*poolSpace+int(q.pooled.Add(1)-1)*MaxWrite, MaxWrite)
	e := entryAt(q, short, memory{b: shadow.Buf})
	e.iov[1], e.pages.Shadow = unix.Iovec{}, shadow
	return e
}

// hasPages reports whether the kernel has lent the pages of the entry's request.
func (e *entry) hasPages() bool {
	const entryZeroCopy = 1
	return e.header.flags&entryZeroCopy != 0
}

// buffer is the buffer of the pool that the header names. A request without a buffer names the
// first one, which then belongs to another request.
func (e *entry) buffer() []byte {
	return e.queue.u.pools.of(e.queue.cpu)[e.header.offset:][:MaxWrite:MaxWrite]
}

// choosePayload chooses the memory for a request that has arrived. The handler gets a buffer of the
// pool only if that certainly belongs to the request.
func (e *entry) choosePayload(opcode uint32) {
	e.payload.b, e.movesReply = e.pages.Shadow.Buf, false
	switch {
	case e.hasPages():
		e.movesReply = opcode == opWrite
	case e.header.offset != 0 || e.header.payload != 0 || opcode == opRead:
		e.payload.b = e.buffer()
	default:
		e.movesReply = true
	}
	e.outs[1] = e.payload.b
}

// discardPayload gives the memory of an entry back that will not need it for some time.
func (e *entry) discardPayload() {
	switch {
	case e.queue.u.pools != nil:
		e.pages.Shadow.Discard()
		if e.header.offset >= hotBuffers*MaxWrite {
			_ = unix.Madvise(e.buffer(), unix.MADV_DONTNEED)
		}
	case e.payload.isHuge:
		e.giveHugePageBack()
	case !e.payload.given:
		_ = unix.Madvise(e.payload.b, unix.MADV_DONTNEED)
	}
}

// dispatch is [Conn.dispatch] for the entry's request, which may have pages.
func (e *entry) dispatch(in [][]byte, unique uint64) (int, Wait) {
	u := e.queue.u
	if !e.hasPages() {
		return u.c.dispatch(u.h, in, e.outs[:], unique)
	}
	e.pages = zerocopy.Pages{Ring: e.ring, Shadow: e.pages.Shadow, Size: len(e.ins[1])}
	u.c.lent.Add(unique, &e.pages)
	defer u.c.lent.Remove(unique)
	n, wait := u.c.dispatch(u.h, in, e.outs[:], unique)
	if isRead := !e.movesReply; isRead && wait == nil {
		if err := e.pages.Deliver(n - outHeaderSize); errors.Is(err, zerocopy.ErrStopped) {
			return 0, nil
		} else if err != nil {
			u.c.log.Error("fuse: a read has failed: free memory, or mount without zerocopy", "dir", u.c.dir, "err", err)
			return 0, nil
		}
	}
	return n, wait
}

// returnAlone answers a deferred request on a worker of its own. These workers start one after the
// other, and each has an entry parked, so that thousands of replies need only a few threads.
func (q *queue) returnAlone(e *entry) {
	q.returning <- struct{}{}
	q.idle.Add(1)
	e.follow, e.returning = retireToken, true
	q.work(e)
}
