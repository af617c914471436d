// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"time"
)

// This file runs a command with a limit on its time.
//
// A process cannot exit, not even by SIGKILL, while one of its threads waits for a device or a
// daemon that hangs. So a command that must always finish does its work in a child: this program
// again, with the same arguments. A child that does not answer is left behind.

// boundedEnv marks the child. It writes a ChildResult to descriptor 3 before it exits.
const boundedEnv = "SCOUTFS_BOUNDED_CHILD"

// ChildResult is the complete result of a command.
type ChildResult struct {
	Code           int
	Stdout, Stderr []byte
}

// IsChild reports whether this process is a child, and so has to call [AnswerParent].
func IsChild() bool { return os.Getenv(boundedEnv) != "" }

// AnswerParent runs the command of a child, passes its result to the parent, and returns the exit
// code.
func AnswerParent(run func(stdout, stderr io.Writer) int) int {
	var out, errs bytes.Buffer
	code := run(&out, &errs)
	err := json.NewEncoder(os.NewFile(3, "result")).Encode(ChildResult{code, out.Bytes(), errs.Bytes()})
	if err != nil {
		return 1
	}
	return code
}

// ErrNoChild says that no child can be started, so that the caller has to do the work itself.
var ErrNoChild = errors.New("no child")

// RunChild runs this program as a child; args starts with the program's name. The error matches
// os.ErrDeadlineExceeded if there is no answer within the limit.
func RunChild(args []string, limit time.Duration) (r ChildResult, err error) {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return r, ErrNoChild
	}
	defer ours.Close()
	cmd := exec.Command("/proc/self/exe") // this also works while the program file is being replaced
	cmd.Args = args
	cmd.Env = append(os.Environ(), boundedEnv+"=1")
	cmd.ExtraFiles = []*os.File{theirs}
	err = cmd.Start()
	theirs.Close()
	if err != nil {
		return r, ErrNoChild
	}
	go func() { _ = cmd.Wait() }() // it may never exit
	if err = ours.SetReadDeadline(time.Now().Add(limit)); err == nil {
		err = json.NewDecoder(ours).Decode(&r)
	}
	if err != nil {
		_ = cmd.Process.Kill()
	}
	return r, err
}
