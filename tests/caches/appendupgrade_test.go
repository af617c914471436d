// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestAppendAcrossUpgrade: a call has appended a part of its record when its mount is upgraded. The
// new daemon keeps the append of another host out of that record.
func TestAppendAcrossUpgrade(t *testing.T) {
	AllowWaitingFaults(t)
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	head, tail := bytes.Repeat([]byte{'h'}, 3<<20), bytes.Repeat([]byte{'t'}, PageSize)
	log := openFD(t, a.On("log"), appender|unix.O_CREAT)
	// The call stops at the end of its buffer, which is a mapping of offline data.
	stage, err := Archived(a.On("tail"), tail)
	MustSucceed(t, "release", err)
	offline := MapShared(t, a.On("tail"), unix.O_RDONLY, unix.PROT_READ, len(tail))
	appended := make(chan error, 1)
	go func() {
		n, err := unix.Writev(log, [][]byte{head, offline.Bytes})
		if err == nil && n != len(head)+len(tail) {
			err = fmt.Errorf("only %d bytes were written", n)
		}
		appended <- err
	}()
	AwaitText(t, func() string { return a.Must("data-waiting", "-I", "0", "-B", "0", "-p", a.Mnt) }, `ino \d+`)
	if a.Must("stat", "-s", "online_blocks", a.On("log")) == "0\n" { // the kernel has an old size
		t.Fatal("the append has not begun")
	}

	a.MustUpgrade()
	other := b.OfflineWait("sh -c 'printf other >>log'")
	Within(t, nodes, Limit, func() { err = errors.Join(stage(), <-appended, <-other) })
	MustSucceed(t, "the appends", err)
	got, err := storedBytes(b.On("log"))
	NoError(t, "the log", errors.Join(err, difference(got, slices.Concat(head, tail, []byte("other")))))
	ExpectNoStalledAppend(t, a)
}

// upgradeUnderContention upgrades a, while b keeps taking the lock of the file "log".
func upgradeUnderContention(t *testing.T, a, b *Volume) {
	defer keepDoing(func() bool { return NoError(t, "chmod", unix.Chmod(b.On("log"), 0o600)) })()
	for i := range raceRounds(t, 3) {
		ExpectNoStalledAppend(t, a)
		if out, err := a.Upgrade(); !NoError(t, fmt.Sprint("upgrade ", i, ": ", out), err) {
			return
		}
	}
	t.Logf("%d attempts have not brought the mount to rest", strings.Count(a.Log(), "did not come to rest"))
}

// TestUpgradeBesideWaitingAppend: an append waits for offline data, and each new daemon serves it
// again. No call of the daemon may queue behind that append, since it would stop the next upgrade.
func TestUpgradeBesideWaitingAppend(t *testing.T) {
	nodes := NewCluster(t, 2, NoTurns)
	a, b := nodes[0], nodes[1]
	data := Stamped(1, PageSize)
	stage, err := Archived(a.On("log"), data)
	MustSucceed(t, "release", err)
	appended := a.OfflineWait("sh -c 'printf more >>log'")
	upgradeUnderContention(t, a, b)
	Within(t, nodes, Limit, func() { err = errors.Join(stage(), <-appended) })
	MustSucceed(t, "the append", err)
	got, err := storedBytes(b.On("log"))
	NoError(t, "the log", errors.Join(err, difference(got, append(data, "more"...))))
}

// TestUpgradeBesideBusyAppends: a program appends without a pause, with several requests in each
// call. The mount comes to rest all the same, and stores each record once.
func TestUpgradeBesideBusyAppends(t *testing.T) {
	const pieces = 1000
	nodes := NewCluster(t, 2, NoTurns)
	a, b := nodes[0], nodes[1]
	call := appendInPieces(appender|unix.O_CREAT, pieces)(t, a.On("log"))
	var want []byte
	stop := keepDoing(func() bool {
		record := bytes.Repeat([]byte{recordMark(0, len(want)/pieces)}, pieces)
		want = append(want, record...)
		_, err := call(record)
		return NoError(t, "append", err)
	})
	upgradeUnderContention(t, a, b)
	Within(t, nodes, Limit, stop)
	got, err := storedBytes(b.On("log"))
	NoError(t, "the log", errors.Join(err, difference(got, want)))
}
