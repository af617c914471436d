// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// Processes that work for a test run the test binary itself, with their role in the environment.
// They communicate with the test through pipes, so that they share no descriptor, no thread and
// no memory map with it or with each other.

const roleEnv = "SCOUTFS_TEST_ROLE"

// helperRole is the name of what such a process does.
type helperRole string

// NewRole initializes a variable of a package. In a process that has this role, it calls play and
// exits.
func NewRole(name helperRole, play func(in *gob.Decoder, out *gob.Encoder) error) helperRole {
	if helperRole(os.Getenv(roleEnv)) != name {
		return name
	}
	if err := play(gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
	return name
}

// Env is the line of the environment that gives a process the role.
func (r helperRole) Env() string { return roleEnv + "=" + string(r) }

// Helper is a process with a role.
type Helper struct {
	Cmd  *exec.Cmd
	In   *gob.Encoder
	Out  *gob.Decoder
	Errs bytes.Buffer // its standard error
}

// StartHelper starts a process, which ends with the test at the latest.
func StartHelper(t *testing.T, r helperRole) *Helper {
	t.Helper()
	h := &Helper{Cmd: exec.Command(os.Args[0])}
	h.Cmd.Env = append(os.Environ(), r.Env())
	h.Cmd.Stderr = &h.Errs
	in, err := h.Cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := h.Cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Cmd.Start(); err != nil {
		t.Fatal(err)
	}
	h.In, h.Out = gob.NewEncoder(in), gob.NewDecoder(out)
	t.Cleanup(func() {
		in.Close()
		if err := h.Cmd.Wait(); err != nil && !t.Failed() {
			t.Errorf("%s: %v\n%s", r, err, h.Errs.String())
		}
	})
	return h
}
