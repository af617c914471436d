// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"scoutfs/base/text"
)

// All code that can run in a daemon starts its programs through this file, so that they have the
// normal scheduling policy. A test of the architecture checks that.

// Start is cmd.Start with the normal scheduling policy.
func Start(cmd *exec.Cmd) error { return WithNormalPolicy(cmd.Start) }

// Output is cmd.Output with the normal scheduling policy.
func Output(cmd *exec.Cmd) ([]byte, error) { return collect(cmd.Output) }

// CombinedOutput is cmd.CombinedOutput with the normal scheduling policy.
func CombinedOutput(cmd *exec.Cmd) ([]byte, error) { return collect(cmd.CombinedOutput) }

func collect(run func() ([]byte, error)) (out []byte, err error) {
	err = WithNormalPolicy(func() error {
		out, err = run()
		return err
	})
	return out, err
}

// ExplainStart replaces the errors with which Linux refuses a script that exists, and returns all
// others unchanged.
func ExplainStart(cmd *exec.Cmd, err error) error {
	errno, _ := errors.AsType[syscall.Errno](err)
	if errno != syscall.ENOENT && errno != syscall.ENOEXEC {
		return err
	}
	if _, statErr := os.Stat(cmd.Path); statErr != nil {
		return err
	}
	return fmt.Errorf("its first line names no program that exists: begin it with a line such as #!/bin/sh, and "+
		"save it with LF instead of CRLF, and without a byte order mark: %w", text.Explained(errno))
}
