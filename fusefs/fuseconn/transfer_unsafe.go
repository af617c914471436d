// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Transferrer is a [Handler] with READs and WRITEs that are one operation of a device. The
// transport over io_uring submits that operation itself, on the ring that brings the requests.
//
// Neither method may block, nor look at the data: the transport alone decides how it moves. They
// return nil if the request has to go to HandleRequest.
type Transferrer interface {
	Handler
	StartRead(in *fuse.ReadIn, buf []byte) Transfer
	StartWrite(in *fuse.WriteIn, data []byte) Transfer
}

// Transfer is a request that waits for its device operation. It ends when TryFinish returns true,
// or Finish returns.
type Transfer interface {
	// Target returns where the data is. The kernel must take operations on fd without blocking.
	Target() (fd int, off int64)
	// TryFinish gets the result of the operation and reports whether the request has succeeded. It
	// must not block.
	TryFinish(err error) bool
	// Finish follows a TryFinish that returned false. It may block. If it returns false too, the
	// request goes to HandleRequest.
	Finish() bool
}

// maxTransfer is the most bytes of a transfer. For more, the switches between threads are a small
// part of the cost, and the handler's rings have the memory registered.
const maxTransfer = 128 << 10

// startTransfer offers the entry's request to h.
func (e *entry) startTransfer(h Transferrer) bool {
	const _ = -(unsafe.Sizeof(fuse.ReadIn{}) ^ headSize) - (unsafe.Sizeof(fuse.WriteIn{}) ^ headSize)
	if !e.hasData() || e.queue.u.c.pause.holding.Load() {
		return false
	}
	in := e.request()
	if in == nil || len(in[0]) != headSize {
		return false
	}
	head := unsafe.Pointer(&in[0][0])
	size := (*fuse.ReadIn)(head).Size // a WRITE has it in the same place
	if size > maxTransfer {
		return false
	}
	e.queue.u.c.stats.begin(&e.span, in[0])
	e.data = e.payload.b[:size]
	if e.opcode() == opRead {
		e.transfer = h.StartRead((*fuse.ReadIn)(head), e.data)
	} else if size == e.header.payload {
		e.transfer = h.StartWrite((*fuse.WriteIn)(head), e.data)
	}
	return e.transfer != nil
}

// hasData reports whether the request is a READ or WRITE for the handler.
func (e *entry) hasData() bool {
	return (e.opcode() == opRead || e.opcode() == opWrite) && e.node() != anchorNode
}

// replyTransfer makes the reply to a transfer that has succeeded.
func (e *entry) replyTransfer() {
	n := len(e.data)
	if e.opcode() == opWrite {
		*(*fuse.WriteOut)(unsafe.Pointer(&e.payload.b[0])) = fuse.WriteOut{Size: uint32(n)}
		n = int(unsafe.Sizeof(fuse.WriteOut{}))
	}
	*(*outHeader)(unsafe.Pointer(&e.header.io)) = outHeader{length: uint32(outHeaderSize + n), unique: e.unique()}
	e.queue.u.c.stats.end(&e.span, uint32(e.queue.cpu), outHeaderSize+n, e.payload.b)
	e.reply(outHeaderSize + n)
}
