// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestAppendAcrossUpgrade: a call has appended a part of its record when its mount is upgraded. The
// new daemon keeps the append of another host out of that record.
func TestAppendAcrossUpgrade(t *testing.T) {
	allowWaitingFaults(t)
	nodes := newCluster(t, 2)
	a, b := nodes[0], nodes[1]
	head, tail := bytes.Repeat([]byte{'h'}, 3<<20), bytes.Repeat([]byte{'t'}, pageSize)
	log := openFD(t, a.on("log"), appender|unix.O_CREAT)
	// The call stops at the end of its buffer, which is a mapping of offline data.
	stage, err := archived(a.on("tail"), tail)
	mustSucceed(t, "release", err)
	offline := mapShared(t, a.on("tail"), unix.O_RDONLY, unix.PROT_READ, len(tail))
	appended := make(chan error, 1)
	go func() {
		n, err := unix.Writev(log, [][]byte{head, offline.bytes})
		if err == nil && n != len(head)+len(tail) {
			err = fmt.Errorf("only %d bytes were written", n)
		}
		appended <- err
	}()
	awaitText(t, func() string { return a.must("data-waiting", "-I", "0", "-B", "0", "-p", a.mnt) }, `ino \d+`)
	if a.must("stat", "-s", "online_blocks", a.on("log")) == "0\n" { // the kernel has an old size
		t.Fatal("the append has not begun")
	}

	a.mustUpgrade()
	other := b.offlineWait("sh -c 'printf other >>log'")
	within(t, nodes, limit, func() { err = errors.Join(stage(), <-appended, <-other) })
	mustSucceed(t, "the appends", err)
	got, err := storedBytes(b.on("log"))
	noError(t, "the log", errors.Join(err, difference(got, slices.Concat(head, tail, []byte("other")))))
	expectNoStalledAppend(t, a)
}

// upgradeUnderContention upgrades a, while b keeps taking the lock of the file "log".
func upgradeUnderContention(t *testing.T, a, b *volume) {
	defer keepDoing(func() bool { return noError(t, "chmod", unix.Chmod(b.on("log"), 0o600)) })()
	for i := range raceRounds(t, 3) {
		expectNoStalledAppend(t, a)
		if out, err := a.upgrade(); !noError(t, fmt.Sprint("upgrade ", i, ": ", out), err) {
			return
		}
	}
	t.Logf("%d attempts have not brought the mount to rest", strings.Count(a.log(), "did not come to rest"))
}

// TestUpgradeBesideWaitingAppend: an append waits for offline data, and each new daemon serves it
// again. No call of the daemon may queue behind that append, since it would stop the next upgrade.
func TestUpgradeBesideWaitingAppend(t *testing.T) {
	nodes := newCluster(t, 2, noTurns)
	a, b := nodes[0], nodes[1]
	data := stamped(1, pageSize)
	stage, err := archived(a.on("log"), data)
	mustSucceed(t, "release", err)
	appended := a.offlineWait("sh -c 'printf more >>log'")
	upgradeUnderContention(t, a, b)
	within(t, nodes, limit, func() { err = errors.Join(stage(), <-appended) })
	mustSucceed(t, "the append", err)
	got, err := storedBytes(b.on("log"))
	noError(t, "the log", errors.Join(err, difference(got, append(data, "more"...))))
}

// TestUpgradeBesideBusyAppends: a program appends without a pause, with several requests in each
// call. The mount comes to rest all the same, and stores each record once.
func TestUpgradeBesideBusyAppends(t *testing.T) {
	const pieces = 1000
	nodes := newCluster(t, 2, noTurns)
	a, b := nodes[0], nodes[1]
	call := appendInPieces(appender|unix.O_CREAT, pieces)(t, a.on("log"))
	var want []byte
	stop := keepDoing(func() bool {
		record := bytes.Repeat([]byte{recordMark(0, len(want)/pieces)}, pieces)
		want = append(want, record...)
		_, err := call(record)
		return noError(t, "append", err)
	})
	upgradeUnderContention(t, a, b)
	within(t, nodes, limit, stop)
	got, err := storedBytes(b.on("log"))
	noError(t, "the log", errors.Join(err, difference(got, want)))
}
