// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/client/rundir"
	"scoutfs/host/procfs"
)

// This file stops an action whose reason has gone. A switch can take minutes, and a host can boot
// meanwhile. See doc/design/fencing.md#stopping-an-agent.

// How often a request is read, and how often the mounts are asked, while an agent runs.
const (
	requestPoll = 50 * time.Millisecond
	mountsPoll  = 500 * time.Millisecond
)

var (
	errNotOpen  = errors.New("the request is not open")
	errAnswered = fmt.Errorf("%w, since the mount is fenced", errNotOpen)
)

// checkRequest returns an error that matches errNotOpen unless a mount confirms that its request
// still waits for a fence. The file "error" does not count, since the server also sets it for an
// agent that is only slow.
func checkRequest(dir string) error {
	switch fenced, err := rundir.ReadStatus[int](filepath.Join(dir, "fenced")); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w, since the server has finished or withdrawn it: see scoutfs quorum-status", errNotOpen)
	case err != nil:
		return fmt.Errorf("%w, since its mount does not answer (%w): see scoutfs health", errNotOpen, err)
	case *fenced != 0:
		return errAnswered
	}
	return nil
}

// cancelOnError repeats check until ctx is done, and passes its first error to cancel.
func cancelOnError(ctx context.Context, cancel context.CancelCauseFunc, poll time.Duration, check func() error) {
	for syncs.Sleep(ctx, poll) {
		if err := check(); err != nil {
			cancel(err)
		}
	}
}

// killSession kills an agent and its processes. Programs such as timeout make process groups of
// their own. Each group is killed at once and without a warning, since a script would continue with
// its next action after a trap, or after the death of its child.
func killSession(leader int) {
	_ = unix.Kill(-leader, unix.SIGKILL) // it may have exited
	killed := map[int]bool{leader: true}
	for known := 0; known < len(killed); {
		known = len(killed)
		all, _ := procfs.All() // without /proc only the first group is known
		for _, p := range all {
			if session, err := unix.Getsid(int(p)); err != nil || session != leader {
				continue
			}
			if group, err := unix.Getpgid(int(p)); err == nil && group > 1 {
				killed[group] = true
				_ = unix.Kill(-group, unix.SIGKILL)
			}
		}
	}
}
