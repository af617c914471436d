// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package zerocopy moves file data between a device and the pages that the kernel lends to the
// daemon with a READ or WRITE. The daemon cannot address those pages. It can only name them in
// operations of the ring that has brought the request.
//
// So each such request also has a shadow, which is ordinary memory that stands for the pages, and
// the handler gets that as its buffer. Whatever the device does not transfer itself is copied
// between the shadow and the pages.
//
// See doc/design/transport.md#zero-copy.
package zerocopy

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync"
	"syscall"

	"scoutfs/block"
	"scoutfs/host/process"
	"scoutfs/iouring"
)

// MaxOps is the size of a ring, and so the most operations of one request. Rings outlive an
// upgrade, so a change needs a new version of the daemon's state.
const MaxOps = 16

// Pages are the pages of one request. A nil *Pages stands for a request whose data is in its
// buffer.
type Pages struct {
	Ring   *iouring.Commands // has the pages as its buffer 0, and no operation under way
	Shadow Shadow
	Size   int // bytes of a WRITE

	requests *Requests
	filled   int  // bytes at the start of the pages that the device has read
	fetched  bool // the shadow has the data of the WRITE
}

// offset returns where b begins in the shadow, if it lies there.
func (p *Pages) offset(b []byte) (at int, ok bool) {
	distance := process.Address(b) - process.Address(p.Shadow.Buf)
	return int(distance), distance < uint64(len(p.Shadow.Buf))
}

// StandsFor reports whether the buffer of a handler is the shadow.
func (p *Pages) StandsFor(buf []byte) bool {
	at, ok := p.offset(buf)
	return ok && at == 0
}

// Read performs reads into the shadow as reads into the pages. The application may see all their
// bytes. If Read returns false, the caller has to perform the operations itself.
func (p *Pages) Read(d block.Device, ops []block.Op) bool {
	if p == nil {
		return false
	}
	p.filled = 0
	end := 0
	for i := range ops {
		if at, _ := p.offset(ops[i].Buf); at != end { // nothing would fill the hole
			return false
		}
		end += len(ops[i].Buf)
	}
	if !p.perform(d, ops) {
		return false
	}
	p.filled = end
	return true
}

// Deliver completes the first n bytes of the pages from the shadow. It precedes the reply to each
// READ.
func (p *Pages) Deliver(n int) error { return p.copy(false, p.filled, n) }

// Write performs writes from the shadow as writes from the pages. If it returns false, the caller
// has to call Fetch and to perform the operations itself.
func (p *Pages) Write(d block.Device, ops []block.Op) bool {
	return p != nil && !p.fetched && p.perform(d, ops)
}

// Fetch copies the data of a WRITE to the shadow. Until then the shadow holds data of earlier
// requests.
func (p *Pages) Fetch() error {
	if p == nil || p.fetched {
		return nil
	}
	err := p.copy(true, 0, p.Size)
	p.fetched = err == nil
	return err
}

// perform reports whether the device has completed all operations on the pages. A device refuses
// memory that is not aligned, which nothing tells beforehand.
func (p *Pages) perform(d block.Device, ops []block.Op) bool {
	room := partsPool.Get().(*[MaxOps]block.Op)
	defer partsPool.Put(room)
	if ops = split(ops, room[:0]); len(ops) == 0 || !p.requests.enter() {
		return false
	}
	defer p.requests.leave()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	begun := 0
	for begun < len(ops) && p.begin(d, &ops[begun], uint64(begun)) {
		begun++
	}
	_ = p.Ring.Enter(begun) // Wait repeats it after an error
	done := begun == len(ops)
	for range begun {
		id, res := p.Ring.Wait()
		op := &ops[id]
		if res < 0 {
			op.Err = syscall.Errno(-res)
		} else if res != len(op.Buf) {
			op.Err = io.ErrUnexpectedEOF
		}
		block.EndOp(d, op)
		done = done && op.Err == nil
	}
	return done
}

// maxPart is the most bytes of one operation. Each page may be a segment of its own, and many
// devices take only 128 segments. A ring passes a longer operation to another thread.
const maxPart = 512 << 10

var partsPool = sync.Pool{New: func() any { return new([MaxOps]block.Op) }}

// split appends the parts of the operations to parts. It returns nil if they do not fit.
func split(ops, parts []block.Op) []block.Op {
	for _, op := range ops {
		for b := range slices.Chunk(op.Buf, maxPart) {
			if len(parts) == cap(parts) {
				return nil
			}
			parts = append(parts, block.Op{Write: op.Write, Off: op.Off, Buf: b})
			op.Off += int64(len(b))
		}
	}
	return parts
}

func (p *Pages) begin(d block.Device, op *block.Op, id uint64) bool {
	at, ok := p.offset(op.Buf)
	if !ok {
		return false
	}
	fd, ok := block.BeginOp(d, op)
	if ok {
		p.Ring.PushPart(fd, op, at, id)
	}
	return ok
}

// copy copies the bytes [from, to) between the pages and the shadow.
func (p *Pages) copy(toShadow bool, from, to int) error {
	if !p.requests.enter() {
		return ErrStopped
	}
	defer p.requests.leave()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for s := &p.Shadow; from < to; {
		p.Ring.PushPart(s.fd, &iouring.Op{Write: toShadow, Off: s.off + int64(from), Buf: s.Buf[from:to]}, from, 0)
		_, res := p.Ring.Wait()
		if res <= 0 {
			return fmt.Errorf("copy the pages of a request: the result is %d: %w", res, syscall.EIO)
		}
		from += res
	}
	return nil
}
