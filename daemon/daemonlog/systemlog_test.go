// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemonlog

import (
	"fmt"
	"io"
	"log/slog"
	"log/syslog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

func wantMatch(t *testing.T, got []byte, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).Match(got) {
		t.Errorf("%q does not match %s", got, pattern)
	}
}

const logsToJournal = "SCOUTFS_TEST_JOURNAL"

// Lines get a priority instead of a time if standard error is the stream that systemd has named.
func TestJournalStream(t *testing.T) {
	if os.Getenv(logsToJournal) != "" {
		o := New(os.Stderr)
		log := slog.New(slog.NewTextHandler(o, nil))
		log.Info("a")
		log.Warn("b")
		log.Error("c")
		fmt.Fprint(AgentOutput{o}, "d\ne")
		fmt.Fprintln(o, "f")
		os.Exit(0)
	}
	for otherStream, want := range []string{
		`^<6>level=INFO msg=a\n<4>level=WARN msg=b\n<3>level=ERROR msg=c\n<5>d\n<5>e\n<3>f\n$`,
		`^time=\S+ level=INFO msg=a\n`,
	} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		var st syscall.Stat_t
		if err := syscall.Fstat(int(w.Fd()), &st); err != nil {
			t.Fatal(err)
		}
		c := exec.Command(os.Args[0], "-test.run=^TestJournalStream$")
		c.Env = append(os.Environ(), logsToJournal+"=1", "GOCOVERDIR="+t.TempDir(),
			fmt.Sprintf("JOURNAL_STREAM=%d:%d", st.Dev, st.Ino+uint64(otherStream)))
		c.Stderr = w
		if err := c.Run(); err != nil {
			t.Fatal(err)
		}
		w.Close()
		got, _ := io.ReadAll(r)
		wantMatch(t, got, want)
	}
}

// The log is a file of limited size while there is no syslog.
func TestSystemLog(t *testing.T) {
	dir := t.TempDir()
	l := &systemLog{
		source: "mount /m", sockets: []string{filepath.Join(dir, "s")}, path: filepath.Join(dir, "log"), max: 100,
	}
	write := func(msg string) {
		t.Helper()
		if err := l.write(syslog.LOG_WARNING, []byte("time=T level=WARN msg="+msg+"\n")); err != nil {
			t.Fatal(err)
		}
	}
	write("a")
	write("b")
	socket, err := net.ListenPacket("unixgram", l.sockets[0])
	if err != nil {
		t.Fatal(err)
	}
	write("c")
	b := make([]byte, 1000)
	n, _, _ := socket.ReadFrom(b)
	wantMatch(t, b[:n], `^<28>.* scoutfs\[\d+\]: level=WARN msg=c daemon="mount /m"\n$`)
	socket.Close()
	write("d")
	b, _ = os.ReadFile(l.path + ".1")
	wantMatch(t, b, `^time=T level=WARN msg=a daemon="mount /m" daemon_pid=\d+\n.*msg=b .*\n$`)
	b, _ = os.ReadFile(l.path)
	wantMatch(t, b, `^.*msg=d .*\n$`)
}

// A log that hangs, and then is full, costs lines. The log says how many when it works again.
func TestLogHangsOrIsFull(t *testing.T) {
	hang, full := make(chan struct{}), true
	var got strings.Builder
	q := newLogQueue(func(_ syslog.Priority, line []byte) error {
		<-hang
		if full {
			return syscall.ENOSPC
		}
		got.Write(line)
		return nil
	})
	o := &Output{file: q, wait: time.Millisecond}
	for range 2 * logBacklog {
		fmt.Fprintln(o, "lost")
	}
	o.Flush()
	close(hang)
	q.flush(time.Hour)
	full = false
	fmt.Fprintln(o, "kept")
	q.flush(time.Hour)
	wantMatch(t, []byte(got.String()), fmt.Sprintf(`^.*dropped lines.* lines=%d .*\nkept\n$`, 2*logBacklog))
}
