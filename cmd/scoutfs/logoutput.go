// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// logWait is how long a log line waits for a reader that has stopped. Later lines do not wait
	// until the reader continues.
	logWait = time.Second
	// logChunk is the number of bytes that a writable pipe accepts without blocking: PIPE_BUF.
	logChunk = 4096
)

// logOutput is the log of a daemon. The daemon must outlive the reader of its log and must not
// wait for it: lines that a pipe, socket or terminal does not accept are counted and dropped.
type logOutput struct {
	w    io.Writer
	fd   int           // of w, -1 if it is no file
	wait time.Duration // logWait

	mu   sync.Mutex
	lost int  // +checklocks:mu; lines since the reader stopped
	cut  bool // +checklocks:mu; the last line ends in the middle
}

// newLogOutput returns the log output on w. From then on a write to standard output or error
// without a reader does not end the process.
func newLogOutput(w io.Writer) *logOutput {
	// The Go runtime ends the program by SIGPIPE unless a channel receives it. An ignored signal
	// would also be ignored in the programs that a daemon starts.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	o := &logOutput{w: w, fd: -1, wait: logWait}
	if f, ok := w.(*os.File); ok {
		o.fd = int(f.Fd())
	}
	return o
}

// Write implements [io.Writer]. It always reports success.
func (o *logOutput) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	text, wait := b, o.wait
	if o.lost > 0 {
		wait = 0
		text = fmt.Appendf(nil, "time=%s level=WARN msg=\"dropped lines of this log while its reader was stopped\" lines=%d\n%s",
			time.Now().Format("2006-01-02T15:04:05.000Z07:00"), o.lost, b)
	}
	if o.cut {
		text = append([]byte{'\n'}, text...)
	}
	for len(text) > 0 {
		if !o.writable(wait) {
			o.lost++
			return len(b), nil
		}
		n := min(len(text), logChunk)
		_, _ = o.w.Write(text[:n])
		text = text[n:]
		o.cut = len(text) > 0
	}
	o.lost = 0
	return len(b), nil
}

// writable reports whether a write of logChunk bytes returns at once.
func (o *logOutput) writable(wait time.Duration) bool {
	if o.fd < 0 {
		return true
	}
	for end := time.Now().Add(wait); ; {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(o.fd), Events: unix.POLLOUT}}, max(0, int(time.Until(end).Milliseconds())))
		if err != unix.EINTR {
			return n != 0 || err != nil
		}
		if time.Now().After(end) {
			return false
		}
	}
}
