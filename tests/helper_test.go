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

// roles are the possible roles of such a process. It ends when its function returns.
var roles = map[string]func(in *gob.Decoder, out *gob.Encoder) error{
	"changer":     serveChanger,
	"greedy":      serveGreedy,
	"hand":        serveHand,
	"lister":      serveLister,
	"locker":      serveLocker,
	"quorum info": serveQuorumInfo,
	"readers":     serveReaders,
	"recaller":    serveRecaller,
	"stage":       serveStage,
	"stager":      serveStager,
}

func init() {
	role := os.Getenv(roleEnv)
	if role == "" {
		return
	}
	if err := roles[role](gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// helper is a process with a role.
type helper struct {
	cmd  *exec.Cmd
	in   *gob.Encoder
	out  *gob.Decoder
	errs bytes.Buffer // its standard error
}

// startHelper starts a process, which ends with the test at the latest.
func startHelper(t *testing.T, role string) *helper {
	t.Helper()
	h := &helper{cmd: exec.Command(os.Args[0])}
	h.cmd.Env = append(os.Environ(), roleEnv+"="+role)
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
			t.Errorf("%s: %v\n%s", role, err, h.errs.String())
		}
	})
	return h
}
