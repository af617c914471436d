// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemonlog

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// A log reader that stops costs lines, not time. When it continues, the log says how many.
func TestLogReaderStops(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	o := New(w)
	o.wait = time.Millisecond
	line := strings.Repeat("x", 999) + "\n"
	const lines = 1000 // a pipe holds 64 KiB
	for range lines {
		if n, err := io.WriteString(o, line); n != len(line) || err != nil {
			t.Fatal(n, err)
		}
	}
	if o.lost == 0 {
		t.Fatal("a full pipe took everything")
	}
	kept := lines - o.lost
	read := make(chan string)
	go func() {
		b, _ := io.ReadAll(r)
		read <- string(b)
	}()
	o.wait = time.Minute
	for o.lost > 0 { // until the reader has made room
		fmt.Fprintln(o, "goes on")
	}
	long := strings.Repeat("y", 3*logChunk) + "\n"
	io.WriteString(o, long)
	w.Close()
	got := <-read
	if n := strings.Count(got, line); n != kept {
		t.Errorf("%d lines arrived, %d were written", n, kept)
	}
	if !strings.Contains(got, "level=WARN msg=\"dropped lines of this log while its reader was stopped\" lines=") ||
		!strings.HasSuffix(got, "goes on\n"+long) {
		t.Errorf("after the stop: %.300q", got[kept*len(line):])
	}
}

const logsToNoReader = "SCOUTFS_TEST_NO_READER"

// A daemon outlives the reader of its standard error. Programs that it starts still get SIGPIPE.
func TestLogReaderGone(t *testing.T) {
	if os.Getenv(logsToNoReader) != "" {
		o := New(os.Stderr)
		for range 100 {
			fmt.Fprintln(o, "line")
		}
		out, err := exec.Command("sh", "-c", `kill -PIPE $$; echo ignored`).CombinedOutput()
		fmt.Printf("alive %q %v", out, err)
		os.Exit(0)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
	defer w.Close()
	c := exec.Command(os.Args[0], "-test.run=^TestLogReaderGone$")
	c.Env = append(os.Environ(), logsToNoReader+"=1")
	c.Stderr = w
	if out, err := c.Output(); err != nil || string(out) != `alive "" signal: broken pipe` {
		t.Errorf("%q %v", out, err)
	}
}
