// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package iouring

import (
	"fmt"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Commands is a ring for operations that a file defines for itself
// (IORING_OP_URING_CMD), as /dev/fuse does. One goroutine uses it at a time. The kernel
// may need the thread that submitted an operation to complete it, so the goroutine must
// be locked to that thread until it has the result.
type Commands struct {
	q     *queues
	queue uint32 // tail of the submission queue
}

// Command is one such operation.
type Command struct {
	FD   int
	Op   uint32
	Addr []unix.Iovec // owned by the caller; must not change until Enter has returned
	Data [3]uint64    // further arguments, as the file defines them
	ID   uint64       // comes back with the result

	Value uint64    // takes the place of Addr, which must be empty then
	More  [2]uint64 // arguments behind Data
}

// commandFlags lack the flags that bind a ring to one thread, which gain nothing here. A
// completion need not interrupt that thread, since the thread asks for results soon.
var commandFlags = []uint32{setupSQE128 | setupClamp | setupCoopTaskrun}

// NewCommands makes a ring for so many operations under way at once. The error
// matches ErrUnsupported if there cannot be any.
func NewCommands(entries int) (*Commands, error) {
	q, _, err := openQueues(entries, commandFlags)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	return &Commands{q: q, queue: q.sqTail.Load()}, nil
}

// FD returns the descriptor of the ring.
func (c *Commands) FD() int { return c.q.fd }

// AdoptCommands continues a ring that NewCommands has made with so many entries before an exec. The
// ring must have no operation under way. After an error fd stays open.
func AdoptCommands(fd, entries int) (*Commands, error) {
	p := params{flags: commandFlags[0]} // the kernel tells the layout only of a new ring
	twin, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, uintptr(entries), uintptr(unsafe.Pointer(&p)), 0)
	if errno != 0 {
		return nil, fmt.Errorf("iouring: setup: %w", errno)
	}
	unix.Close(int(twin))
	q := &queues{fd: fd}
	if err := q.mapMemory(&p); err != nil {
		return nil, fmt.Errorf("iouring: map ring: %w", err)
	}
	return &Commands{q: q, queue: q.sqTail.Load()}, nil
}

// Push queues an operation for the next call of Enter. There must be room.
func (c *Commands) Push(cmd *Command) {
	i := 2 * int(c.queue&uint32(len(c.q.sqes)/2-1))
	c.queue++
	c.q.sqes[i], c.q.sqes[i+1] = sqe{
		opcode: opCommand, fd: int32(cmd.FD), off: uint64(cmd.Op),
		addr: uint64(uintptr(unsafe.Pointer(unsafe.SliceData(cmd.Addr)))) | cmd.Value, len: uint32(len(cmd.Addr)),
		userData: cmd.ID,
	}, sqe{}
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&c.q.sqes[i])), 128)[48:],
		unsafe.Slice((*byte)(unsafe.Pointer(&cmd.Data)), 24))
	*(*[2]uint64)(unsafe.Add(unsafe.Pointer(&c.q.sqes[i+1]), 8)) = cmd.More
	c.q.sqTail.Store(c.queue)
}

// PushOp is Push for a read or write of fd. Its result is the number of bytes. The buffer belongs
// to the kernel until then.
func (c *Commands) PushOp(fd int, op *Op, id uint64) {
	c.push(sqe{
		opcode: opcode(op.Write, false), fd: int32(fd), off: uint64(op.Off), addr: uint64(address(op.Buf)),
		len: uint32(len(op.Buf)), userData: id,
	})
}

// MakeBuffers gives the ring an empty table of n buffers, for a driver to fill.
func (c *Commands) MakeBuffers(n int) error { return c.q.makeTables(1, n) }

// PushOpAt is PushOp with the buffer that a driver has put at an index of the table. op.Buf only
// gives the length.
func (c *Commands) PushOpAt(fd int, op *Op, index uint16, id uint64) {
	c.push(sqe{
		opcode: opcode(op.Write, true), fd: int32(fd), off: uint64(op.Off), len: uint32(len(op.Buf)),
		bufIndex: index, userData: id,
	})
}

// PushPart is PushOpAt with the bytes of buffer 0 from an offset on.
func (c *Commands) PushPart(fd int, op *Op, from int, id uint64) {
	c.push(sqe{
		opcode: opcode(op.Write, true), fd: int32(fd), off: uint64(op.Off), addr: uint64(from),
		len: uint32(len(op.Buf)), userData: id,
	})
}

func (c *Commands) push(e sqe) {
	i := 2 * int(c.queue&uint32(len(c.q.sqes)/2-1))
	c.queue++
	c.q.sqes[i], c.q.sqes[i+1] = e, sqe{}
	c.q.sqTail.Store(c.queue)
}

// Post gives the result 0 to another ring, which another goroutine may be using. c must have no
// operation under way.
func (c *Commands) Post(to *Commands, id uint64) error {
	c.push(sqe{opcode: opMessage, fd: int32(to.q.fd), off: id})
	if _, res := c.Wait(); res < 0 {
		return syscall.Errno(-res)
	}
	return nil
}

// Wait takes one result, which is negative for an error number. If there is none, it submits the
// pushed operations and waits.
func (c *Commands) Wait() (id uint64, res int) {
	for {
		if r, ok := c.take(); ok {
			return r.userData, int(r.res)
		}
		if c.Enter(1) != nil {
			time.Sleep(time.Millisecond) // the kernel lacks memory
		}
	}
}

// Enter submits the pushed operations to the kernel and waits for so many results, or a
// signal. After an error it may be called again.
func (c *Commands) Enter(wait int) error {
	if _, errno := c.q.enter(c.queue-c.q.sqHead.Load(), uint32(wait)); errno != 0 && errno != unix.EINTR {
		return errno
	}
	return nil
}

// Result takes one result; ok is false if there is none.
func (c *Commands) Result() (id uint64, err syscall.Errno, ok bool) {
	r, ok := c.take()
	return r.userData, syscall.Errno(max(-r.res, 0)), ok
}

func (c *Commands) take() (r cqe, ok bool) {
	head := c.q.cqHead.Load()
	if head == c.q.cqTail.Load() {
		return r, false
	}
	r = c.q.cqes[head&uint32(len(c.q.cqes)-1)]
	c.q.cqHead.Store(head + 1)
	return r, true
}

// Close frees the ring. It cancels operations under way if their file supports that.
func (c *Commands) Close() { c.q.close() }
