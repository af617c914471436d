// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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

// newRole initializes a variable of a package. In a process that has this role, it calls play and
// exits.
func newRole(name helperRole, play func(in *gob.Decoder, out *gob.Encoder) error) helperRole {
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

// env is the line of the environment that gives a process the role.
func (r helperRole) env() string { return roleEnv + "=" + string(r) }

// helper is a process with a role.
type helper struct {
	cmd  *exec.Cmd
	in   *gob.Encoder
	out  *gob.Decoder
	errs bytes.Buffer // its standard error
}

// startHelper starts a process, which ends with the test at the latest.
func startHelper(t *testing.T, r helperRole) *helper {
	t.Helper()
	h := &helper{cmd: exec.Command(os.Args[0])}
	h.cmd.Env = append(os.Environ(), r.env())
	h.cmd.Stderr = &h.errs
	in, err := h.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := h.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := h.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	h.in, h.out = gob.NewEncoder(in), gob.NewDecoder(out)
	t.Cleanup(func() {
		in.Close()
		if err := h.cmd.Wait(); err != nil && !t.Failed() {
			t.Errorf("%s: %v\n%s", r, err, h.errs.String())
		}
	})
	return h
}
