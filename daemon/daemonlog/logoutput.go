// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package daemonlog is the log of a daemon. It writes to standard error and to the system's log,
// and never lets the daemon wait long for either of them.
package daemonlog

import (
	"bytes"
	"fmt"
	"io"
	"log/syslog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
	"golang.org/x/sys/unix"

	"scoutfs/base/text"
)

const (
	// logWait is how long a log line waits for a reader that has stopped. Later lines do not wait
	// until the reader continues.
	logWait = time.Second
	// logFileWait is the same for a plain file. The line stays in the queue after that time.
	logFileWait = 100 * time.Millisecond
	// logChunk is the number of bytes that a writable pipe accepts without blocking: PIPE_BUF.
	logChunk = 4096
)

// Output is the log of a daemon. The daemon must outlive the reader of its log and must not
// wait for it: lines that a pipe, socket or terminal does not accept are counted and dropped.
type Output struct {
	w    io.Writer
	fd   int           // the descriptor of w, or -1 if w is no file
	wait time.Duration // logWait, except in tests

	journal bool      // w is a stream to the journal
	file    *logQueue // writes to w if that is a plain file, which poll cannot watch; otherwise nil
	system  *logQueue // gets a copy of each line; may be nil

	mu   sync.Mutex
	lost int  // lines since the reader stopped; guarded by mu
	cut  bool // the last line ends in the middle; guarded by mu
}

// New returns the log output on w. From then on a write to standard output or error
// without a reader does not end the process.
func New(w io.Writer) *Output {
	// The Go runtime ends the program by SIGPIPE unless a channel receives it. An ignored signal
	// would also be ignored in the programs that a daemon starts.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	w = text.Unwrap(w) // log escapes by itself
	o := &Output{w: w, fd: -1, wait: logWait}
	if f, ok := w.(*os.File); ok {
		o.fd = int(f.Fd())
		if o.fd == unix.Stderr {
			o.journal, _ = journal.StderrIsJournalStream() // a malformed variable names no journal
		}
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			o.file = newLogQueue(func(_ syslog.Priority, line []byte) error {
				_, err := f.Write(line)
				return err
			})
		}
	}
	return o
}

// CopyToSystem sends a copy of each later line to the system's log, unless the output is the
// journal already. source names the daemon there. The trace of a crash goes to the log file.
func (o *Output) CopyToSystem(source ...string) {
	if !o.journal {
		o.system = newLogQueue(newSystemLog(strings.Join(source, " ")).write)
	}
}

// Write implements [io.Writer]. It always reports success. Text without a level is the error
// with which a daemon exits.
func (o *Output) Write(b []byte) (int, error) {
	o.log(b, syslog.LOG_ERR)
	return len(b), nil
}

// AgentOutput is the log for the output of another program.
type AgentOutput struct{ *Output }

// Write implements [io.Writer].
func (o AgentOutput) Write(b []byte) (int, error) {
	o.log(b, syslog.LOG_NOTICE)
	return len(b), nil
}

// log writes lines. Those without a level get the priority plain.
func (o *Output) log(b []byte, plain syslog.Priority) {
	for line := range bytes.Lines([]byte(text.Safe(string(b)))) {
		p, _ := linePriority(line, plain)
		if o.system != nil {
			o.system.put(p, line)
		}
		if o.file == nil {
			o.stream(p, line)
		} else if o.file.put(p, line) {
			o.file.flush(logFileWait)
		}
	}
}

// Flush gives the last lines of a daemon a moment to arrive.
func (o *Output) Flush() {
	for _, q := range []*logQueue{o.system, o.file} {
		if q != nil {
			q.flush(o.wait)
		}
	}
}

// decorate gives a line the form in which the journal reads its priority.
func (o *Output) decorate(p syslog.Priority, line []byte) []byte {
	if !o.journal {
		return line
	}
	_, text := linePriority(line, p)
	return fmt.Appendf(nil, "<%d>%s\n", p, bytes.TrimSuffix(text, []byte("\n")))
}

// stream writes a line to a pipe, socket or terminal.
func (o *Output) stream(p syslog.Priority, line []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	text, wait := o.decorate(p, line), o.wait
	if o.lost > 0 {
		wait = 0
		text = append(o.decorate(syslog.LOG_WARNING, droppedLine(o.lost)), text...)
	}
	if o.cut {
		text = append([]byte{'\n'}, text...)
	}
	for len(text) > 0 {
		if !o.writable(wait) {
			o.lost++
			return
		}
		n := min(len(text), logChunk)
		_, _ = o.w.Write(text[:n])
		text = text[n:]
		o.cut = len(text) > 0
	}
	o.lost = 0
}

// writable reports whether a write of logChunk bytes returns at once.
func (o *Output) writable(wait time.Duration) bool {
	if o.fd < 0 {
		return true
	}
	for end := time.Now().Add(wait); ; {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(o.fd), Events: unix.POLLOUT}},
			max(0, int(time.Until(end).Milliseconds())))
		if err != unix.EINTR {
			return n != 0 || err != nil
		}
		if time.Now().After(end) {
			return false
		}
	}
}
