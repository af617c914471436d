// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemonlog

import (
	"bytes"
	"cmp"
	"fmt"
	"log/syslog"
	"os"
	"regexp"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/hostdir"
)

const (
	logFileEnv = "SCOUTFS_LOG_FILE" // a file to use instead of the journal, syslog and logFile
	logFile    = "/var/log/scoutfs.log"
	logFileMax = 16 << 20 // the size in bytes at which the file becomes FILE.1
	logBacklog = 4096     // lines that wait for a slow log
	logTime    = "2006-01-02T15:04:05.000Z07:00"
)

var (
	lineHead   = regexp.MustCompile(`^time=\S+ level=(DEBUG|INFO|WARN|ERROR)`)
	priorities = map[string]syslog.Priority{"DEBUG": syslog.LOG_DEBUG, "INFO": syslog.LOG_INFO,
		"WARN": syslog.LOG_WARNING, "ERROR": syslog.LOG_ERR}
)

// linePriority returns the priority of a line of slog, and the line without its time. Other lines
// have the priority plain.
func linePriority(line []byte, plain syslog.Priority) (syslog.Priority, []byte) {
	m := lineHead.FindSubmatch(line)
	if m == nil {
		return plain, line
	}
	return priorities[string(m[1])], line[bytes.IndexByte(line, ' ')+1:]
}

func droppedLine(n int) []byte {
	return fmt.Appendf(nil,
		"time=%s level=WARN msg=\"dropped lines of this log while its reader was stopped\" lines=%d remedy=%q\n",
		time.Now().Format(logTime), n, "check the reader, or the disk of the log")
}

// logQueue writes lines in the background, so that a log that hangs or is full only loses lines.
type logQueue struct {
	write func(syslog.Priority, []byte) error

	mu    sync.Mutex
	lines []logLine     // guarded by mu
	lost  int           // lines that were dropped and not reported yet; guarded by mu
	done  chan struct{} // closed when writeLoop ends, nil while none runs; guarded by mu
}

type logLine struct {
	priority syslog.Priority
	text     []byte
}

func newLogQueue(write func(syslog.Priority, []byte) error) *logQueue { return &logQueue{write: write} }

// put queues a copy of a line. It reports whether all earlier lines are written.
func (q *logQueue) put(p syslog.Priority, line []byte) (idle bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) >= logBacklog {
		q.lost++
		return false
	}
	q.lines = append(q.lines, logLine{p, bytes.Clone(line)})
	if idle = q.done == nil; idle {
		q.done = make(chan struct{})
		go q.writeLoop()
	}
	return idle
}

// writeLoop runs until the queue is empty.
func (q *logQueue) writeLoop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 {
		line, lost := q.lines[0], q.lost
		q.lines, q.lost = q.lines[1:], 0
		q.mu.Unlock()
		if lost > 0 && q.write(syslog.LOG_WARNING, droppedLine(lost)) == nil {
			lost = 0
		}
		if q.write(line.priority, line.text) != nil {
			lost++
		}
		q.mu.Lock()
		q.lost += lost
	}
	close(q.done)
	q.done = nil
}

// flush waits until the queue is empty, for limit at most.
func (q *logQueue) flush(limit time.Duration) {
	q.mu.Lock()
	done := q.done
	q.mu.Unlock()
	if done != nil {
		select {
		case <-done:
		case <-time.After(limit):
		}
	}
}

// systemLog is the log that outlives a boot: the journal or syslog, otherwise a file that all
// daemons of the host share. It is not safe for concurrent use.
type systemLog struct {
	source  string
	sockets []string
	path    string
	max     int64 // logFileMax, except in tests
	crashes bool  // the file also gets the trace of a crash

	syslog  *syslog.Writer // nil while there is no connection
	started bool
}

// File is the log of a host without a journal or syslog. It also gets the traces of crashes.
func File() string { return cmp.Or(os.Getenv(logFileEnv), logFile) }

func newSystemLog(source string) *systemLog {
	l := &systemLog{source: source, path: File(), max: logFileMax, crashes: true}
	if os.Getenv(logFileEnv) == "" {
		l.sockets = []string{"/run/systemd/journal/dev-log", "/dev/log"}
	}
	return l
}

func (l *systemLog) write(p syslog.Priority, line []byte) error {
	line = bytes.TrimSuffix(line, []byte("\n"))
	_, text := linePriority(line, p)
	if l.send(p, fmt.Sprintf("%s daemon=%q", text, l.source)) {
		if !l.started {
			l.started = true
			_ = l.appendFile(nil) // open the file, so that it gets the trace of a crash
		}
		return nil
	}
	if len(text) == len(line) {
		line = fmt.Appendf(nil, "time=%s output=%q", time.Now().Format(logTime), text)
	}
	return l.appendFile(fmt.Appendf(nil, "%s daemon=%q daemon_pid=%d\n", line, l.source, os.Getpid()))
}

// send reports whether a syslog socket took the text. It looks for one each time: syslog may start
// after the mount.
func (l *systemLog) send(p syslog.Priority, text string) bool {
	for _, path := range l.sockets {
		for _, network := range []string{"unixgram", "unix"} {
			if l.syslog == nil {
				l.syslog, _ = syslog.Dial(network, path, syslog.LOG_DAEMON, "scoutfs")
			}
		}
	}
	if l.syslog == nil {
		return false
	}
	send := map[syslog.Priority]func(string) error{
		syslog.LOG_ERR: l.syslog.Err, syslog.LOG_WARNING: l.syslog.Warning, syslog.LOG_NOTICE: l.syslog.Notice,
		syslog.LOG_INFO: l.syslog.Info, syslog.LOG_DEBUG: l.syslog.Debug,
	}[p]
	if send(text) != nil {
		_ = l.syslog.Close()
		l.syslog = nil
	}
	return l.syslog != nil
}

// appendFile opens the file for each line, since another daemon or logrotate may have renamed it.
func (l *systemLog) appendFile(line []byte) error {
	f, err := hostdir.OpenFile(l.path, os.O_WRONLY|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	defer f.Close()
	if l.crashes {
		_ = debug.SetCrashOutput(f, debug.CrashOptions{})
	}
	_, err = f.Write(line)
	if info, statErr := f.Stat(); statErr == nil && info.Size() >= l.max &&
		unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		if now, statErr := os.Stat(l.path); statErr == nil && os.SameFile(info, now) {
			_ = os.Rename(l.path, l.path+".1")
		}
		_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // the descriptor for a crash would keep the lock
	}
	return err
}
