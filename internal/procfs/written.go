// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"encoding/binary"
	"strconv"

	"golang.org/x/sys/unix"
)

// ReadWritten fills buf with the bytes that a thread is writing at offset off of a file. It reads
// them from the thread's memory, so it may wait for a page fault. It fails unless the thread is in
// write, pwrite or one of their forms with vectors. dev is as for [ReopenFile].
func ReadWritten(tid int32, dev string, ino uint64, off int64, buf []byte) bool {
	if tid == 0 {
		return false
	}
	call, err := AwaitCall(tid)
	if err != nil {
		return false
	}
	fd := uint64(uint32(call.Args[0]))
	own, ok := reopen(threadDir(tid)+"/fd/"+strconv.FormatUint(fd, 10), dev, ino)
	if !ok {
		return false
	}
	unix.Close(own)
	parts, start := call.sources(tid)
	if start == atPosition { // which moves only when the call returns
		f, err := OpenFile(tid, fd)
		if err != nil {
			return false
		}
		start = f.Pos
	}
	return off >= start && readMemory(tid, skipBytes(parts, off-start), buf)
}

// atPosition is the offset of a write at the position of its descriptor.
const atPosition = -1

// sources returns the memory and the offset of a write. It returns no memory for other calls.
func (s SystemCall) sources(tid int32) (parts []unix.RemoteIovec, start int64) {
	whole := []unix.RemoteIovec{{Base: uintptr(s.Args[1]), Len: int(s.Args[2])}}
	switch {
	case s.Nr == unix.SYS_WRITE:
		return whole, atPosition
	case s.Nr == unix.SYS_PWRITE64:
		return whole, int64(s.Args[3])
	case s.Nr == unix.SYS_WRITEV:
		return readVectors(tid, s.Args[1], s.Args[2]), atPosition
	case s.Nr == unix.SYS_PWRITEV, s.Nr == unix.SYS_PWRITEV2 && s.Args[5]&unix.RWF_APPEND == 0:
		return readVectors(tid, s.Args[1], s.Args[2]), int64(s.Args[3])
	}
	return nil, 0
}

func readVectors(tid int32, addr, n uint64) (parts []unix.RemoteIovec) {
	const size, most = 16, 1024 // struct iovec, UIO_MAXIOV
	b := make([]byte, size*min(n, most))
	if !readMemory(tid, []unix.RemoteIovec{{Base: uintptr(addr), Len: len(b)}}, b) {
		return nil
	}
	for ; len(b) > 0; b = b[size:] {
		base, length := binary.NativeEndian.Uint64(b), binary.NativeEndian.Uint64(b[8:])
		parts = append(parts, unix.RemoteIovec{Base: uintptr(base), Len: int(length)})
	}
	return parts
}

func skipBytes(parts []unix.RemoteIovec, n int64) []unix.RemoteIovec {
	for len(parts) > 0 && n >= int64(parts[0].Len) {
		parts, n = parts[1:], n-int64(parts[0].Len)
	}
	if len(parts) > 0 {
		parts[0] = unix.RemoteIovec{Base: parts[0].Base + uintptr(n), Len: parts[0].Len - int(n)}
	}
	return parts
}

// readMemory reports whether the parts have filled buf.
func readMemory(tid int32, parts []unix.RemoteIovec, buf []byte) bool {
	if len(parts) == 0 || len(buf) == 0 {
		return false
	}
	to := unix.Iovec{Base: &buf[0]}
	to.SetLen(len(buf))
	n, err := unix.ProcessVMReadv(int(tid), []unix.Iovec{to}, parts, 0)
	return err == nil && n == len(buf)
}
