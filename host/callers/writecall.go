// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// WriteCall is a write, pwrite, writev, pwritev or pwritev2 in which a thread waits.
type WriteCall struct {
	thread int32
	call   procfs.SystemCall
}

// asyncWait is how long a thread may run before it counts as one that does not wait for its write.
const asyncWait = 20 * time.Millisecond

// FindWrite returns the call of a thread that has sent a WRITE. It fails for io_uring, libaio and
// splice, and for a thread that this PID namespace cannot see. Only a write with O_DIRECT can be
// asynchronous, so that its thread never goes to sleep.
func FindWrite(thread int32, isDirect bool) (_ WriteCall, ok bool) {
	limit := procfs.SleepWait
	if isDirect {
		limit = asyncWait
	}
	call, err := procfs.AwaitCallWithin(thread, limit)
	return WriteCall{thread, call}, err == nil && isWrite(call.Nr)
}

func isWrite(nr int) bool { return nr == unix.SYS_WRITE || nr == unix.SYS_PWRITE64 || isVectored(nr) }

func isVectored(nr int) bool {
	return nr == unix.SYS_WRITEV || nr == unix.SYS_PWRITEV || nr == unix.SYS_PWRITEV2
}

// MayBeWriting reports whether a thread may be inside of a write that has locked its inode.
func MayBeWriting(thread int32) bool {
	if thread == 0 {
		return true
	}
	call, err := procfs.CurrentCall(thread)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	// The wait channel leaves out the functions of the lock, and so names the one that takes it.
	where, _ := procfs.WaitChannel(thread)
	awaitsInode := strings.Contains(where, "_write_iter") || strings.HasPrefix(where, "fuse_dio_lock")
	mayWrite := isWrite(call.Nr) || call.Nr == unix.SYS_IO_SUBMIT || call.Nr == unix.SYS_IO_URING_ENTER
	return mayWrite && !awaitsInode
}

// Flags returns the flags of a pwritev2, and 0 for other calls.
func (w WriteCall) Flags() uint64 {
	if w.call.Nr != unix.SYS_PWRITEV2 {
		return 0
	}
	return w.call.Args[5]
}

// Offset returns where the call writes, unless it appends.
func (w WriteCall) Offset() (_ int64, ok bool) {
	hasOffset := w.call.Nr != unix.SYS_WRITE && w.call.Nr != unix.SYS_WRITEV
	if off := int64(w.call.Args[3]); hasOffset && off >= 0 {
		return off, true
	}
	f, err := procfs.OpenFile(w.thread, w.call.Args[0]) // the position moves when the call returns
	return f.Pos, err == nil
}

// buffer is a struct iovec.
type buffer struct{ Addr, Len uint64 }

const maxBuffers = 1024 // IOV_MAX

// buffers returns nil if it cannot read the list.
func (w WriteCall) buffers() []buffer {
	addr, n := w.call.Args[1], w.call.Args[2]
	if !isVectored(w.call.Nr) {
		return []buffer{{addr, n}}
	}
	list := make([]buffer, min(n, maxBuffers))
	raw := make([]byte, binary.Size(list))
	if !w.read(addr, raw) {
		return nil
	}
	_, _ = binary.Decode(raw, binary.NativeEndian, list) // raw has the right size
	return list
}

// read gives up where it would have to wait for the memory of the thread.
func (w WriteCall) read(addr uint64, data []byte) bool {
	done, err := Copy{Thread: w.thread, Addr: addr, Data: data}.tryHere()
	return done && err == nil
}

// Len returns the number of bytes that the call writes, or 0 if that is unknown.
func (w WriteCall) Len() (n int64) {
	for _, b := range w.buffers() {
		n += int64(b.Len)
	}
	return n
}

// ReadAt fills data with the bytes of the call from number skip on, and reports whether it could.
func (w WriteCall) ReadAt(data []byte, skip uint64) bool {
	for _, b := range w.buffers() {
		from := min(skip, b.Len)
		n := min(b.Len-from, uint64(len(data)))
		if n > 0 && !w.read(b.Addr+from, data[:n]) {
			return false
		}
		skip -= from
		data = data[n:]
	}
	return len(data) == 0
}
