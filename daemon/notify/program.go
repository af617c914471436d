// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"scoutfs/host/hostdir"
	"scoutfs/host/process"
)

// programLimit is how long the site's program, or a check of the health, may take.
const programLimit = time.Minute

// Program is the path of the site's program. It gets the subject as its argument, the body on its
// standard input, and the status in SCOUTFS_STATUS.
type Program string

// Check fails unless the program exists, and only root or the caller can change it.
func (p Program) Check() error {
	_, err := os.Stat(string(p))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no message can be sent: write the script %s, as 'scoutfs notify --help' shows: %w", p,
			fs.ErrNotExist)
	}
	if err != nil {
		return err
	}
	return hostdir.Check(filepath.Split(string(p)))
}

// Send runs the program for one message.
func (p Program) Send(ctx context.Context, m Message) error {
	ctx, cancel := context.WithTimeoutCause(ctx, programLimit, fmt.Errorf("no result within %v", programLimit))
	defer cancel()
	cmd := exec.CommandContext(ctx, string(p), m.Subject)
	cmd.Stdin = strings.NewReader(m.Body)
	cmd.Env = append(os.Environ(), "SCOUTFS_STATUS="+m.Status)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a script that hangs has a child that does
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second // mail leaves a process behind, which keeps the output open
	out, err := cmd.CombinedOutput()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	err = process.ExplainStart(cmd, err)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if said := strings.Join(strings.Fields(string(out)), " "); said != "" {
		return fmt.Errorf("%s says %.300q: %w", p, said, err)
	}
	return fmt.Errorf("%s: %w", p, err)
}

// CheckHealth runs `scoutfs health` of this program, which always finishes, whatever hangs.
func CheckHealth(ctx context.Context, runDir string) (r Report) {
	ctx, cancel := context.WithTimeout(ctx, programLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "health", "--json", "--run-dir="+runDir)
	cmd.Args[0] = "scoutfs"
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")} // a variable could limit the check to one mount
	cmd.WaitDelay = time.Second
	out, err := cmd.Output() // the exit code is the status
	if json.Unmarshal(out, &r) != nil {
		return Report{Error: fmt.Sprint("scoutfs health has printed no result: ", err)}
	}
	return r
}
