// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"structs"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/block/zerocopy"
	"scoutfs/iouring"
)

// ringHeader is the part of an entry that says which request is there, then
// what the reply is. The kernel's name is fuse_uring_req_header.
type ringHeader struct {
	_       structs.HostLayout
	io      [128]byte // fuse_in_header of the request, fuse_out_header of the reply
	op      [128]byte // the operation's own structure
	flags   uint64
	commit  uint64 // says which request a reply belongs to
	payload uint32 // bytes of all the rest
	offset  uint32 // where the payload lies in the pool, if the queue has one
	_       uint64
}

const ringHeaderSize = 288

const _ = -(unsafe.Sizeof(ringHeader{}) ^ ringHeaderSize)

// Commands of /dev/fuse.
const (
	ringRegister = 1 // makes an entry known, and waits for a request
	ringCommit   = 2 // takes a reply, and waits for the next request
	ringAddQueue = 3
	ringAddPool  = 4
)

const (
	// shortSize is room for the header, and behind it for a copy of almost every request: thousands
	// of entries may wait with theirs.
	shortSize = 512
	// sideSize is room for any request but a WRITE: the longest sets an extended
	// attribute of 64 KiB.
	sideSize = 128 << 10
)

// entry is a place for one request and its reply that the kernel knows. The
// two share the payload, so all of a request but the data of a WRITE is copied
// aside before it is handled.
type entry struct {
	queue   *queue
	short   []byte // shortSize
	side    []byte // sideSize, for requests that are longer; nil: none has come yet
	header  *ringHeader
	payload memory
	iov     [2]unix.Iovec // the header and the payload, as ringRegister takes them

	next    iouring.Command // has the kernel fill the entry
	then    Replied         // is told of next, if not nil
	follow  token           // the token to send after next, if any
	full    bool            // there is a request to handle
	passing bool            // the entry is to be parked soon

	transfer Transfer // set if the request has begun as a transfer
	data     []byte   // the part of payload that the transfer reads or writes

	// These are for a queue with a pool.
	ring       *iouring.Commands // the ring that has the pages of the request, if any
	pages      zerocopy.Pages
	movesReply bool // the body of the reply has to be copied to the pool
	returning  bool // see returnAlone

	span span // times the request

	ins  [2][]byte
	outs [2][]byte
}

func newEntry(q *queue, payload memory) *entry { return entryAt(q, q.u.headers.take(), payload) }

func entryAt(q *queue, short []byte, payload memory) *entry {
	e := &entry{queue: q, payload: payload, short: short}
	e.header = (*ringHeader)(unsafe.Pointer(&e.short[0]))
	e.iov[0].Base, e.iov[1].Base = &e.short[0], &payload.b[0]
	e.iov[0].SetLen(int(unsafe.Sizeof(ringHeader{})))
	e.iov[1].SetLen(len(payload.b))
	e.outs = [2][]byte{e.header.io[:outHeaderSize], payload.b}
	e.next = iouring.Command{
		FD: q.u.c.fd, Op: ringRegister, Addr: e.iov[:], Data: [3]uint64{2: uint64(q.cpu)}, ID: uint64(q.cpu),
	}
	return e
}

func (e *entry) free(a *arena) {
	_ = unix.Munmap(e.side) // refuses memory that is not mapped
	if e.queue.u.pools == nil {
		a.giveBack(e.payload)
	}
}

func (e *entry) opcode() uint32 { return binary.LittleEndian.Uint32(e.header.io[4:]) }
func (e *entry) unique() uint64 { return binary.LittleEndian.Uint64(e.header.io[8:]) }
func (e *entry) node() uint64   { return binary.LittleEndian.Uint64(e.header.io[16:]) }

// request is the request in the entry, in the pieces of one from /dev/fuse. It
// is nil if the lengths make no sense.
func (e *entry) request() [][]byte {
	n, data := int(binary.LittleEndian.Uint32(e.header.io[:])), int(e.header.payload)
	op := n - inHeaderSize - data
	if data > len(e.payload.b) || op < 0 || op > len(e.header.op) {
		return nil
	}
	side := e.short[unsafe.Sizeof(ringHeader{}):]
	if inHeaderSize+op > len(side) || e.opcode() != opWrite && n > len(side) {
		if e.side == nil {
			e.side = mapped(sideSize)
		}
		side = e.side
	}
	copy(side, e.header.io[:inHeaderSize])
	copy(side[inHeaderSize:], e.header.op[:op])
	if e.opcode() == opWrite {
		e.ins = [2][]byte{side[:inHeaderSize+op], e.payload.b[:data]}
	} else {
		e.ins = [2][]byte{append(side[:inHeaderSize+op], e.payload.b[:data]...)}
	}
	return e.pieces()
}

// pieces is the request as [entry.request] has put it aside.
func (e *entry) pieces() [][]byte {
	if e.ins[1] == nil {
		return e.ins[:1]
	}
	return e.ins[:]
}

// reply makes the first n bytes of outs the reply.
func (e *entry) reply(n int) {
	if e.movesReply {
		copy(e.buffer(), e.payload.b[:n-outHeaderSize])
	}
	e.header.payload = uint32(n - outHeaderSize)
	e.next = iouring.Command{
		FD: e.next.FD, Op: ringCommit, Data: [3]uint64{1: e.header.commit, 2: uint64(e.queue.cpu)}, ID: e.next.ID,
	}
}

// replyError makes a reply without data; errno may be 0.
func (e *entry) replyError(unique uint64, errno unix.Errno) {
	*(*outHeader)(unsafe.Pointer(&e.header.io)) = outHeader{length: outHeaderSize, err: -int32(errno), unique: unique}
	e.reply(outHeaderSize)
}

// replyEntry makes the reply of a LOOKUP.
func (e *entry) replyEntry(unique uint64, out fuse.EntryOut) {
	e.replyError(unique, 0)
	*(*fuse.EntryOut)(unsafe.Pointer(&e.payload.b[0])) = out
	e.reply(outHeaderSize + int(unsafe.Sizeof(out)))
}
