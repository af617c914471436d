// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"
)

// A process cannot exit, not even by SIGKILL, while one of its threads waits for a device or a
// daemon that hangs. So a command that must always end does its work in a child: this program
// again, with the same arguments. A child that does not answer is left running.

// boundedEnv marks the child. It writes a boundedResult to descriptor 3 before it exits.
const boundedEnv = "SCOUTFS_BOUNDED_CHILD"

// boundedResult is the complete result of a command.
type boundedResult struct {
	Code           int
	Stdout, Stderr []byte
}

// isProgram is set by main. Tests run commands in their own process, which cannot be started
// again as a child.
var isProgram bool

// inChild reports whether the caller may block on a device or daemon that hangs.
func inChild() bool { return !isProgram || os.Getenv(boundedEnv) != "" }

// runChild runs a command line as the child and returns the exit code.
func runChild(args []string) int {
	var out, errs bytes.Buffer
	code := run(args, &out, &errs)
	err := json.NewEncoder(os.NewFile(3, "result")).Encode(boundedResult{code, out.Bytes(), errs.Bytes()})
	if err != nil {
		return exitFailure
	}
	return code
}

// errNoChild says that no child can be started, so that the caller has to do the work itself.
var errNoChild = errors.New("no child")

// bounded runs the program's own command line in a child and prints the child's output. The error
// matches os.ErrDeadlineExceeded if there is no answer within the limit.
func bounded(c *cobra.Command, limit time.Duration) error {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return errNoChild
	}
	defer ours.Close()
	cmd := exec.Command("/proc/self/exe") // this also works while the program file is being replaced
	cmd.Args = os.Args
	cmd.Env = append(os.Environ(), boundedEnv+"=1")
	cmd.ExtraFiles = []*os.File{theirs}
	err = cmd.Start()
	theirs.Close()
	if err != nil {
		return errNoChild
	}
	go func() { _ = cmd.Wait() }() // it may never end
	var r boundedResult
	if err = ours.SetReadDeadline(time.Now().Add(limit)); err == nil {
		err = json.NewDecoder(ours).Decode(&r)
	}
	if err != nil {
		_ = cmd.Process.Kill()
		return err
	}
	_, err = c.OutOrStdout().Write(r.Stdout)
	_, eerr := c.ErrOrStderr().Write(r.Stderr)
	if err = errors.Join(err, eerr); err == nil && r.Code != exitOK {
		return &exitError{code: r.Code}
	}
	return err
}
