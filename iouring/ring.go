// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package iouring

import (
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxTries  = 8   // the attempts without progress after which an operation uses a plain call
	maxStalls = 100 // how often a ring may accept nothing before it is given up

	firstPiece = 2 // operations; see submit
	maxPiece   = 8
	busyDepth  = 32 // operations under way that keep a device busy
)

// ring is one kernel ring with the batch that is running on it. Only its borrower uses
// it; the pool changes the atomics as well.
type ring struct {
	*queues
	hooks  *hooks
	files  atomic.Uint64 // bit n: file n of the pool is in the ring's table
	nbufs  atomic.Int32  // buffers below this index are in the ring's table
	tables bool
	broken bool // the ring must not be used again
	behind bool // buffers were added while the ring was lent; guarded by Pool.mu

	requests []request
	free     []uint16 // indexes of unused requests
	again    []uint16 // indexes of requests that must be submitted once more
	queue    uint32   // tail of the submission queue

	// The batch. Operations from next on have no request yet.
	ops  []Op
	next int
	file *File
	sync int // -1, or the flags of a sync, which is then the only operation
	bufs []bufRange

	scratch [1]Op // the batch of a sync
}

// request is one operation that is under way.
type request struct {
	op    int // the index of the operation in its batch
	done  int // bytes transferred
	tries int
}

// hooks let tests replace calls of the kernel and results.
type hooks struct {
	enter  func(q *queues, submit, wait uint32) (int, syscall.Errno)
	result func(res int32) int32
}

func newRing(entries int, h *hooks) (*ring, error) {
	q, _, err := openQueues(entries, dataFlags)
	if err != nil {
		return nil, err
	}
	n := len(q.sqes)
	r := &ring{
		queues: q, hooks: h, requests: make([]request, n), free: make([]uint16, n), again: make([]uint16, 0, n),
		queue: q.sqTail.Load(),
	}
	for i := range r.free {
		r.free[i] = uint16(i)
	}
	return r, nil
}

// run performs a batch and returns when all of it is complete. The kernel completes an
// operation on the thread that submitted it. If that thread ran another goroutine, it could
// sleep for something that needs this batch. So run keeps the goroutine on the thread.
func (r *ring) run(f *File, bufs []bufRange, ops []Op, sync int) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r.file, r.bufs, r.ops, r.next, r.sync = f, bufs, ops, 0, sync
	for stalls := 0; r.next < len(r.ops) || r.outstanding() > 0; {
		r.fill()
		n, errno := r.submit()
		reaped := r.reap()
		if n > 0 || reaped > 0 || errno == 0 || errno == unix.EINTR {
			stalls = 0
			continue
		}
		stalls++
		if errno != unix.EAGAIN && errno != unix.EBUSY || stalls > maxStalls {
			r.abandon()
			break
		}
		time.Sleep(time.Millisecond)
	}
	r.ops, r.file, r.bufs = nil, nil, nil
}

// outstanding is how many requests are under way.
func (r *ring) outstanding() int { return len(r.requests) - len(r.free) }

// queued is how many entries the kernel has not taken yet.
func (r *ring) queued() uint32 { return r.queue - r.sqHead.Load() }

// fill queues requests to be repeated, and new operations while there are free requests.
func (r *ring) fill() {
	for _, s := range r.again {
		r.push(s)
	}
	r.again = r.again[:0]
	for r.next < len(r.ops) && len(r.free) > 0 {
		last := len(r.free) - 1
		s := r.free[last]
		r.free = r.free[:last]
		r.requests[s] = request{op: r.next}
		r.next++
		r.push(s)
	}
	r.sqTail.Store(r.queue)
}

// push queues the rest of a request's operation.
func (r *ring) push(s uint16) {
	e := &r.sqes[r.queue&uint32(len(r.sqes)-1)]
	r.queue++
	*e = sqe{fd: int32(r.file.fd), userData: uint64(s)}
	if r.files.Load()>>r.file.index&1 != 0 {
		e.fd, e.flags = int32(r.file.index), sqeFixedFile
	}
	if r.sync >= 0 {
		e.opcode, e.opFlags = opFsync, uint32(r.sync)
		return
	}
	q := &r.requests[s]
	op := &r.ops[q.op]
	rest := op.Buf[q.done:]
	e.off, e.len = uint64(op.Off)+uint64(q.done), uint32(min(len(rest), maxTransfer))
	e.addr = uint64(address(rest))
	i := findBuf(r.bufs, op.Buf)
	fixed := i >= 0 && i < int(r.nbufs.Load())
	if fixed {
		e.bufIndex = uint16(i)
	}
	e.opcode = opcode(op.Write, fixed)
}

func opcode(write, fixed bool) uint8 {
	switch {
	case write && fixed:
		return opWriteFixed
	case write:
		return opWrite
	case fixed:
		return opReadFixed
	}
	return opRead
}

// submit passes the queue to the kernel and waits: for all requests if the whole batch
// is under way, otherwise until half of the ring is free.
//
// The kernel holds the requests of one call back until it has prepared them all. So until the
// device is busy, submit passes growing pieces, and the device works on one while the kernel
// prepares the next. Most results are then there before the thread has to sleep.
func (r *ring) submit() (int, syscall.Errno) {
	wait := uint32(r.outstanding())
	if r.next < len(r.ops) {
		wait = max(wait/2, 1)
	}
	for size := uint32(firstPiece); r.outstanding()-int(r.queued()) < busyDepth; size = min(2*size, maxPiece) {
		piece := r.withNeighbours(size)
		if piece >= r.queued() {
			break
		}
		if n, errno := r.callEnter(piece, 0); n < int(piece) {
			return n, errno
		}
	}
	return r.callEnter(r.queued(), wait)
}

// withNeighbours extends the first n entries of the queue by those that continue them on the
// device, which the kernel merges only within one call.
func (r *ring) withNeighbours(n uint32) uint32 {
	head, mask := r.sqHead.Load(), uint32(len(r.sqes)-1)
	for ; n < r.queued(); n++ {
		if last, next := &r.sqes[(head+n-1)&mask], &r.sqes[(head+n)&mask]; last.off+uint64(last.len) != next.off {
			break
		}
	}
	return n
}

func (r *ring) callEnter(submit, wait uint32) (int, syscall.Errno) {
	if r.hooks != nil && r.hooks.enter != nil {
		return r.hooks.enter(r.queues, submit, wait)
	}
	return r.enter(submit, wait)
}

// reap handles all completions in the queue. The kernel keeps those that did not fit and
// adds them in the next call of enter, which always asks for events.
func (r *ring) reap() int {
	head, tail := r.cqHead.Load(), r.cqTail.Load()
	n := int(tail - head)
	for ; head != tail; head++ {
		c := &r.cqes[head&uint32(len(r.cqes)-1)]
		s, res := uint16(c.userData), c.res
		if r.hooks != nil && r.hooks.result != nil {
			res = r.hooks.result(res)
		}
		r.complete(s, res)
	}
	r.cqHead.Store(head)
	return n
}

// complete handles one completion.
func (r *ring) complete(s uint16, res int32) {
	q := &r.requests[s]
	op := &r.ops[q.op]
	errno := syscall.Errno(0)
	if res < 0 {
		errno = syscall.Errno(-res)
	}
	switch {
	// The kernel cancels an operation when it cannot start a worker for it: on Linux 5.10 and 6.1 a
	// signal is enough.
	case errno == unix.EAGAIN || errno == unix.EINTR || errno == unix.ECANCELED:
		r.repeat(s)
		return
	case errno != 0:
		op.Err = errno
	case r.sync >= 0:
	default:
		q.done += int(res)
		switch {
		case q.done >= len(op.Buf):
		case res == 0 || q.done%sectorSize != 0: // pread finds out whether it is the end
			op.Err = plain(r.file.fd, op, q.done)
		default:
			r.repeat(s)
			return
		}
	}
	r.free = append(r.free, s)
}

// repeat submits a request again. After maxTries without progress it uses a plain call
// instead.
func (r *ring) repeat(s uint16) {
	q := &r.requests[s]
	if q.tries++; q.tries < maxTries || r.progressed(q) {
		r.again = append(r.again, s)
		return
	}
	r.withoutRing(s)
	r.free = append(r.free, s)
}

// progressed reports whether the tries have moved a sector each on average.
func (r *ring) progressed(q *request) bool { return q.done >= q.tries*sectorSize }

// withoutRing does the rest of a request's operation by a plain call.
func (r *ring) withoutRing(s uint16) {
	q := &r.requests[s]
	op := &r.ops[q.op]
	if r.sync >= 0 {
		op.Err = plainSync(r.file.fd, r.sync)
		return
	}
	op.Err = plain(r.file.fd, op, q.done)
}

// abandon finishes the batch by plain calls after the kernel has refused it. It first
// waits for the requests that the kernel has already, because those use the buffers.
func (r *ring) abandon() {
	r.broken = true
	head := r.sqHead.Load()
	for at := head; at != r.queue; at++ {
		r.again = append(r.again, uint16(r.sqes[at&uint32(len(r.sqes)-1)].userData))
	}
	r.queue = head
	r.sqTail.Store(head)
	for r.outstanding() > len(r.again) {
		_, errno := r.callEnter(0, 1)
		if r.reap() == 0 && errno != 0 {
			time.Sleep(time.Millisecond)
		}
	}
	for _, s := range r.again {
		r.withoutRing(s)
		r.free = append(r.free, s)
	}
	r.again = r.again[:0]
	for ; r.next < len(r.ops); r.next++ {
		op := &r.ops[r.next]
		op.Err = plain(r.file.fd, op, 0)
	}
}
