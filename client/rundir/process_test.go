// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"errors"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// A command that ends a daemon waits for it on every kernel.
func TestProcess(t *testing.T) {
	for name, open := range map[string]func(int, int) (int, error){
		"with a pidfd":     unix.PidfdOpen,
		"before Linux 5.3": func(int, int) (int, error) { return -1, unix.ENOSYS },
		"in a sandbox":     func(int, int) (int, error) { return -1, unix.EPERM },
	} {
		t.Run(name, func(t *testing.T) {
			pidfdOpen = open
			defer func() { pidfdOpen = unix.PidfdOpen }()
			c := exec.Command("sleep", "1000")
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			defer c.Process.Kill()
			p, err := procfs.Process(c.Process.Pid).State()
			if err != nil {
				t.Fatal(err)
			}
			r := &Record{PID: c.Process.Pid, Start: p.Start}
			fd, err := r.Process()
			if err != nil {
				t.Fatal(err)
			}
			defer fd.Close()
			if ended, err := fd.Wait(50 * time.Millisecond); ended || err != nil {
				t.Errorf("a process that runs: ended %v, %v", ended, err)
			}
			if err := fd.Signal(unix.SIGTERM); err != nil {
				t.Error(err)
			}
			for range 2 { // first it waits for its parent, then it is gone
				if ended, err := fd.Wait(time.Minute); !ended || err != nil {
					t.Errorf("a process after SIGTERM: ended %v, %v", ended, err)
				}
				_ = c.Wait()
			}
			if err := fd.Signal(unix.SIGTERM); !errors.Is(err, unix.ESRCH) {
				t.Errorf("signal to a process that is gone: %v", err)
			}
			if _, err := r.Process(); !errors.Is(err, unix.ENOENT) {
				t.Errorf("the record of a process that is gone: %v", err)
			}
		})
	}
}
