// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"golang.org/x/sys/unix"

	"scoutfs/host/callers"
	"scoutfs/volume/coherence"
)

// writer is the thread that has sent a WRITE. It implements [coherence.Caller].
type writer struct {
	thread   int32
	isDirect bool
	appends  bool  // the file is open with O_APPEND
	off      int64 // of the WRITE
}

func (w *writer) Call() (_ coherence.WriteCall, ok bool) {
	call, ok := callers.FindWrite(w.thread, w.isDirect)
	if !ok {
		return coherence.WriteCall{}, false
	}
	found := coherence.WriteCall{
		Append:   call.Flags()&unix.RWF_APPEND != 0,
		NoAppend: call.Flags()&unix.RWF_NOAPPEND != 0,
	}
	if found.Append {
		found.N = call.Len()
	}
	return found, true
}

func (w *writer) Restore(b []byte, off int64) bool {
	call, ok := callers.FindWrite(w.thread, w.isDirect)
	if !ok {
		return false
	}
	start, ok := call.Offset()
	if w.appends || call.Flags()&unix.RWF_APPEND != 0 {
		start = w.off // only the first WRITE of an append has bytes of the last page
	}
	own := make([]byte, len(b))
	if !ok || off < start || !call.ReadAt(own, uint64(off-start)) {
		return false
	}
	for i, c := range b {
		if c != 0 && c != own[i] { // another thread has changed the buffer or the position
			return false
		}
	}
	copy(b, own)
	return true
}

// MayBeWriting implements [coherence.Conn].
func (*connection) MayBeWriting(thread int32) bool { return callers.MayBeWriting(thread) }
