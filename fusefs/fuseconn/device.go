// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// start starts one more loop over /dev/fuse. The caller is Serve or a loop, so
// the count of loops can't be zero while it runs, except at first.
func (c *Conn) start(h Handler) {
	if c.ended.Load() {
		return
	}
	c.idle.Add(1)
	c.readers.Add(1)
	c.loops.Add(1)
	go c.loop(h)
}

// startReaders starts the loops that stay when idle.
func (c *Conn) startReaders() {
	loops := c.minIdle
	if c.uring != nil {
		loops = 1 // the kernel still sends some requests, such as FORGET, over /dev/fuse
	}
	for range loops {
		c.start(c.handler)
	}
}

// forgetPause lets FORGETs collect in the kernel, which sends them as one request. Otherwise each
// unlink wakes a thread on another CPU. Only interrupts wait meanwhile: other requests come over
// io_uring.
const forgetPause = time.Millisecond

func isForget(header []byte) bool {
	op := binary.LittleEndian.Uint32(header[4:])
	return op == opForget || op == opBatchForget
}

// loop reads and handles requests until the connection ends or there are enough idle loops. All
// loops share the mount's descriptor. The kernel would fail the requests of a cloned one as soon as
// this process dies, even if another process keeps the connection.
func (c *Conn) loop(h Handler) {
	defer c.loops.Done()
	defer c.readers.Add(-1)
	b := newBuffers(c.memory)
	defer b.free(c.memory)
	a := c.enter(nil)
	defer c.leave(a)
	for {
		in, done := c.readNoted(c.fd, b, a)
		if in == nil && !done { // frozen
			c.idle.Add(-1)
			return
		}
		if !done && c.uring != nil && isForget(in[0]) { // it does not block, so this loop stays the idle one
			if done = c.handle(in, h, b, a); !done {
				time.Sleep(forgetPause)
				continue
			}
		}
		if !done {
			if c.idle.Add(-1) < 1 {
				c.start(h)
			}
			done = c.handle(in, h, b, a)
		}
		if done {
			c.stop()
			return
		}
		if c.idle.Add(1) > c.minIdle+2 {
			c.idle.Add(-1)
			return
		}
	}
}

// handle handles the request that was read last and writes the
// reply. It reports whether the connection has ended.
func (c *Conn) handle(in [][]byte, h Handler, b *buffers, a *activity) (done bool) {
	if c.isToken(in[0]) || c.interrupts(in[0]) {
		a.end()
		return false
	}
	c.stats.begin(&a.span, in[0])
	c.dropIdle(&a.span, in)
	n, wait := c.dispatch(h, in, b.outs[:], a.unique.Load())
	unique := a.end()
	if wait != nil {
		c.suspendCopy(in, h, a, unique, wait)
		return false
	}
	c.stats.end(&a.span, a.span.thread, n, b.outs[1])
	then := follow(h, unique)
	done = n != 0 && c.write(c.fd, b, n)
	if then != nil {
		then.Replied()
	}
	return done
}

// read reads a request. n is 0 if the connection is frozen or has ended.
func (c *Conn) read(fd int, b *buffers) (n int, done bool) {
	for !c.pause.frozen.Load() {
		n, err := b.read(fd)
		switch {
		case err == nil && n > 0:
			return n, false
		case err == unix.EAGAIN: // see stopReaders
			if !c.pause.frozen.Load() {
				_ = unix.SetNonblock(fd, false)
			}
		case err == unix.EINTR || err == unix.ENOENT:
			// ENOENT: the request was interrupted before it was read.
			continue
		case err == unix.ENODEV || err == unix.ECONNABORTED || err == nil:
			return 0, true
		default:
			return 0, c.fail(fmt.Errorf("fuse: read request of %s: %w", c.dir, err))
		}
	}
	return 0, false
}

func (c *Conn) write(fd int, b *buffers, n int) (done bool) {
	for {
		err := b.write(fd, n)
		switch err {
		case nil, unix.ENOENT: // ENOENT: the request was interrupted and forgotten
			return false
		case unix.EINTR, unix.EAGAIN:
			continue
		case unix.ENODEV, unix.ECONNABORTED, unix.EPERM:
			return true
		}
		// The kernel did not take this reply; a request without any would hang.
		c.log.Error("fuse: reply refused by the kernel: report this as a bug", "dir", c.dir, "len", n, "err", err)
		if n > outHeaderSize {
			n = b.fail(unix.EIO)
			continue
		}
		return false
	}
}
