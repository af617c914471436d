// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"errors"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Operations of FUSE.
const (
	opLookup      = 1
	opForget      = 2
	opGetAttr     = 3
	opSetAttr     = 4
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opGetXattr    = 22
	opRemoveXattr = 24
	opInit        = 26
	opInterrupt   = 36
	opDestroy     = 38
	opNotifyReply = 41
	opBatchForget = 42
	opSyncfs      = 50
)

const (
	page          = 4096
	inHeaderSize  = 40 // fuse_in_header
	writeInSize   = 40 // fuse_write_in
	outHeaderSize = 16 // fuse_out_header
)

// A request is read into two pieces: what comes before the data of a WRITE, and
// the rest. A reply is written from two: the header, and the rest, which is the
// data of a READ. So data always begins where its buffer begins.
const (
	headSize  = inHeaderSize + writeInSize
	smallSize = 16 << 10 // requests other than WRITE up to this length are in one piece
)

// buffers hold one request of /dev/fuse and its reply.
type buffers struct {
	head    []byte // smallSize
	in, out memory
	header  [outHeaderSize]byte

	ins  [2][]byte // the pieces of the request
	outs [2][]byte // room for the reply
}

func newBuffers(a *arena) *buffers {
	b := &buffers{head: make([]byte, smallSize), in: a.take(), out: a.take()}
	b.outs = [2][]byte{b.header[:], b.out.b}
	return b
}

func (b *buffers) free(a *arena) {
	a.giveBack(b.in)
	a.giveBack(b.out)
}

// read reads one request and returns its length.
func (b *buffers) read(fd int) (int, error) {
	b.ins = [2][]byte{b.head[:headSize], b.in.b}
	return unix.Readv(fd, b.ins[:])
}

// fill puts a request there as read does.
func (b *buffers) fill(request []byte) {
	n := copy(b.head[:headSize], request)
	copy(b.in.b, request[n:])
}

// request is the request of n bytes that was read last, in pieces.
func (b *buffers) request(n int) [][]byte {
	switch {
	case n <= headSize:
		b.ins[0] = b.head[:n]
		return b.ins[:1]
	case n <= smallSize && binary.LittleEndian.Uint32(b.head[4:]) != opWrite:
		copy(b.head[headSize:n], b.in.b)
		b.ins[0] = b.head[:n]
		return b.ins[:1]
	}
	b.ins = [2][]byte{b.head[:headSize], b.in.b[:n-headSize]}
	return b.ins[:]
}

// write writes the first n bytes of the reply.
func (b *buffers) write(fd, n int) error {
	if n <= outHeaderSize {
		_, err := unix.Write(fd, b.header[:n])
		return err
	}
	pieces := [2][]byte{b.header[:], b.out.b[:n-outHeaderSize]}
	_, err := unix.Writev(fd, pieces[:])
	return err
}

// fail turns the reply into one that only says errno, and returns its length.
func (b *buffers) fail(errno unix.Errno) int {
	h := (*outHeader)(unsafe.Pointer(&b.header))
	h.length = outHeaderSize
	h.err = -int32(errno)
	return outHeaderSize
}

type outHeader struct {
	length uint32
	err    int32
	unique uint64
}

// interrupt makes an INTERRUPT request for another one.
func interrupt(unique uint64) []byte {
	b := newRequest(opInterrupt, 8)
	binary.LittleEndian.PutUint64(b[inHeaderSize:], unique)
	return b
}

// getAttr makes a GETATTR request.
func getAttr(node, unique uint64) []byte {
	b := newRequest(opGetAttr, 16)
	binary.LittleEndian.PutUint64(b[8:], unique)
	binary.LittleEndian.PutUint64(b[16:], node)
	return b
}

// newRequest makes a request with a structure of size bytes.
func newRequest(opcode uint32, size int) []byte {
	b := make([]byte, inHeaderSize+size)
	binary.LittleEndian.PutUint32(b[0:], uint32(len(b)))
	binary.LittleEndian.PutUint32(b[4:], opcode)
	return b
}

// minor is the protocol's minor version in INIT, the request that was read last.
func (b *buffers) minor() uint32 { return (*fuse.InitIn)(unsafe.Pointer(&b.head[0])).Minor }

// ringOffer looks at INIT and its reply, which does not ask for io_uring so far.
// ask makes it do so; minor is the protocol's version.
func (b *buffers) ringOffer() (minor uint32, ask func(), err error) {
	const flag = fuse.CAP_OVER_IO_URING >> 32
	in := (*fuse.InitIn)(unsafe.Pointer(&b.head[0]))
	out := (*fuse.InitOut)(unsafe.Pointer(&b.out.b[0]))
	switch {
	case in.Flags&fuse.CAP_INIT_EXT == 0 || in.Flags2&flag == 0:
		return 0, nil, errors.New("the kernel does not offer it: Linux 6.14 with enable_uring of the module fuse")
	case out.Flags&fuse.CAP_INIT_EXT == 0 || out.MaxWrite > MaxWrite || int(out.MaxPages)*page > MaxWrite:
		return 0, nil, errors.New("the handler does not allow it")
	}
	return in.Minor, func() { out.Flags2 |= flag }, nil
}

// hasPoolOffer reports whether INIT offers pools, and its reply makes their buffers MaxWrite bytes
// long.
func (b *buffers) hasPoolOffer() bool {
	const flag = 1 << (43 - 32)
	in := (*fuse.InitIn)(unsafe.Pointer(&b.head[0]))
	out := (*fuse.InitOut)(unsafe.Pointer(&b.out.b[0]))
	return in.Flags2&flag != 0 && out.MaxWrite == MaxWrite && int(out.MaxPages)*unix.Getpagesize() <= MaxWrite
}
