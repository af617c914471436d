// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"syscall"
	"testing"

	"scoutfs/client/rundir"
	"scoutfs/daemon/ublk"
)

// The errors of a daemon's block devices reach the command with their numbers.
func TestBlockSocket(t *testing.T) {
	d := recordedDaemon(t)
	d.blocks = new(ublk.Server)
	run := d.args.runDir()
	_, err := askBlocks(run, testID, blockRequest{Detach: 1})
	expectError(t, err, syscall.EOPNOTSUPP, "offers no block devices")

	l, err := run.Listen(rundir.Blocks, testID)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go d.acceptBlocks(l)
	_, err = askBlocks(run, testID, blockRequest{Detach: 1})
	expectError(t, err, syscall.ENODEV, "no such device")
	var invalid ublk.Request
	invalid.Number = -2
	_, err = askBlocks(run, testID, blockRequest{Attach: &invalid})
	expectError(t, err, syscall.EINVAL, "a number below")
}

func TestBlockOfOtherFile(t *testing.T) {
	run, file := recordedDaemon(t).args.runDir(), script(t, "")
	_, err := AttachBlock(run, file, ublk.Request{})
	expectError(t, err, syscall.ENOTTY, "not in a mounted ScoutFS file system")
	_, err = DetachBlock(run, file, false)
	expectError(t, err, syscall.ENODEV, "not attached")
}
