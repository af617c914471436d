// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"
)

// The daemon keeps a mount only if its command has confirmed the report.
func TestReadiness(t *testing.T) {
	for _, confirms := range []bool{true, false} {
		command, socket, err := socketPair()
		if err != nil {
			t.Fatal(err)
		}
		kept := make(chan bool)
		go func() { kept <- (&readiness{socket: socket}).done("") }()
		line, err := bufio.NewReader(command).ReadString('\n')
		if line != "ok\n" {
			t.Errorf("the daemon reports %q: %v", line, err)
		}
		if confirms {
			_, _ = command.WriteString(line)
		}
		command.Close()
		if got := <-kept; got != confirms {
			t.Errorf("the command confirms: %v, but the mount is kept: %v", confirms, got)
		}
	}
}

// The command gets the first error of its daemon, in one line and with its number.
func TestReadinessReportsFailure(t *testing.T) {
	command, socket, err := socketPair()
	if err != nil {
		t.Fatal(err)
	}
	defer command.Close()
	r := &readiness{socket: socket}
	r.failed(errors.Join(errors.New("open the device"), syscall.EBUSY))
	r.failed(syscall.EIO)
	socket.Close()
	text, err := io.ReadAll(command)
	if err != nil {
		t.Fatal(err)
	}
	expectError(t, parseFailure(strings.TrimSuffix(string(text), "\n")), syscall.EBUSY, "open the device; device or")
}
