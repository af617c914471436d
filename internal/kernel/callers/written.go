// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"context"
	"encoding/binary"

	"golang.org/x/sys/unix"

	"scoutfs/internal/host/procfs"
)

// Write is a place in a file that a thread is writing.
type Write struct {
	Thread int32
	Dev    string // MAJOR:MINOR
	Ino    uint64
	Off    int64
}

// ReadWritten fills buf from the thread's memory, with the bytes that go to that place. It fails
// unless the thread is in write, pwrite or one of their forms with vectors.
func (c *Copier) ReadWritten(ctx context.Context, w Write, buf []byte) bool {
	if w.Thread == 0 {
		return false
	}
	call, err := procfs.AwaitCall(w.Thread)
	fd := uint64(uint32(call.Args[0]))
	if err != nil || !procfs.IsDescriptorOf(w.Thread, fd, w.Dev, w.Ino) {
		return false
	}
	parts, start := c.sources(ctx, w.Thread, call)
	if start == atPosition { // which moves only when the call returns
		f, err := procfs.OpenFile(w.Thread, fd)
		if err != nil {
			return false
		}
		start = f.Pos
	}
	return w.Off >= start && c.gather(ctx, w.Thread, parts, uint64(w.Off-start), buf)
}

// atPosition is the offset of a write at the position of its descriptor.
const atPosition = -1

// span is a range of a thread's memory.
type span struct{ addr, n uint64 }

// sources returns the memory and the offset of a write. It returns no memory for other calls.
func (c *Copier) sources(ctx context.Context, thread int32, s procfs.SystemCall) (parts []span, start int64) {
	addr, n := s.Args[1], s.Args[2]
	switch {
	case s.Nr == unix.SYS_WRITE:
		return []span{{addr, n}}, atPosition
	case s.Nr == unix.SYS_PWRITE64:
		return []span{{addr, n}}, int64(s.Args[3])
	case s.Nr == unix.SYS_WRITEV:
		return c.readVectors(ctx, thread, addr, n), atPosition
	case s.Nr == unix.SYS_PWRITEV, s.Nr == unix.SYS_PWRITEV2 && s.Args[5]&unix.RWF_APPEND == 0:
		return c.readVectors(ctx, thread, addr, n), int64(s.Args[3])
	}
	return nil, 0
}

func (c *Copier) readVectors(ctx context.Context, thread int32, addr, n uint64) (parts []span) {
	const size, most = 16, 1024 // struct iovec, UIO_MAXIOV
	b := make([]byte, size*min(n, most))
	if c.Run(ctx, Copy{Thread: thread, Addr: addr, Data: b}) != nil {
		return nil
	}
	for ; len(b) > 0; b = b[size:] {
		parts = append(parts, span{binary.NativeEndian.Uint64(b), binary.NativeEndian.Uint64(b[8:])})
	}
	return parts
}

// gather reports whether the parts, without their first skip bytes, have filled buf.
func (c *Copier) gather(ctx context.Context, thread int32, parts []span, skip uint64, buf []byte) bool {
	for _, p := range parts {
		if skip >= p.n {
			skip -= p.n
			continue
		}
		n := min(p.n-skip, uint64(len(buf)))
		if ctx.Err() != nil || c.Run(ctx, Copy{Thread: thread, Addr: p.addr + skip, Data: buf[:n]}) != nil {
			return false
		}
		if buf, skip = buf[n:], 0; len(buf) == 0 {
			return true
		}
	}
	return false
}
