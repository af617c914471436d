// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/internal/host/procfs"
)

// blockedWrite returns a writev that waits for room in a pipe until the test ends.
func blockedWrite(t *testing.T, parts ...[]byte) Write {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	room, roomErr := unix.FcntlInt(uintptr(pipe[1]), unix.F_GETPIPE_SZ, 0)
	_, fillErr := unix.Write(pipe[1], make([]byte, max(room, 0)))
	var st unix.Stat_t
	if err := errors.Join(roomErr, fillErr, unix.Fstat(pipe[1], &st)); err != nil {
		t.Fatal(err)
	}
	thread := make(chan int32)
	go func() {
		defer close(thread)
		defer unix.Close(pipe[1])
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		thread <- int32(unix.Gettid())
		if _, err := unix.Writev(pipe[1], parts); err != unix.EPIPE {
			t.Errorf("the write to a full pipe: %v", err)
		}
	}()
	t.Cleanup(func() {
		unix.Close(pipe[0])
		<-thread
	})
	w := Write{Thread: <-thread, Dev: fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)), Ino: st.Ino}
	for ; ; time.Sleep(time.Millisecond) {
		if call, err := procfs.AwaitCall(w.Thread); err == nil && call.Nr == unix.SYS_WRITEV {
			return w
		}
	}
}

func TestReadWritten(t *testing.T) {
	const text = "abc\x00\x00defg"
	untouched, _ := mapped(t, -1, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON)
	w := blockedWrite(t, []byte(text[:3]), nil, untouched[:2], []byte(text[5:]))
	var c Copier
	for from := range len(text) + 1 {
		for to := from + 1; to <= len(text)+1; to++ {
			got := make([]byte, to-from)
			w.Off = int64(from)
			ok := c.ReadWritten(t.Context(), w, got)
			if ok != (to <= len(text)) || ok && string(got) != text[from:to] {
				t.Errorf("bytes %d to %d: %q, %t", from, to, got, ok)
			}
		}
	}
	if w.Off, w.Ino = 0, w.Ino+1; c.ReadWritten(t.Context(), w, make([]byte, 1)) {
		t.Error("a write to another file was read")
	}
}

// A user whose page faults never end gets no further threads of the daemon. Other users still do.
func TestReadWrittenWithinShare(t *testing.T) {
	w := blockedWrite(t, []byte("abc"))
	writer := procfs.AccountOf(w.Thread).User
	var c Copier
	c.common.Store(commonSlots)
	exhaust := func(user uint32) {
		for range userSlots {
			if _, err := c.acquire(t.Context(), user); err != nil {
				t.Fatal(err)
			}
		}
	}
	exhaust(writer + 1)
	if !c.ReadWritten(t.Context(), w, make([]byte, 3)) {
		t.Error("the copies of another user prevent the read")
	}
	exhaust(writer)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if c.ReadWritten(ctx, w, make([]byte, 3)) {
		t.Error("a copy ran beyond the slots of its user")
	}
}
