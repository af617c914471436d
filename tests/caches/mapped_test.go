// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// openFD opens a file until the end of the test.
func openFD(t *testing.T, path string, flags int) int { return int(openLog(t, path, flags).Fd()) }

// alignedBytes returns memory for direct I/O, which lasts until the end of the test.
func alignedBytes(t *testing.T, n int) []byte {
	b, err := unix.Mmap(-1, 0, n, ReadWrite, unix.MAP_ANON|unix.MAP_PRIVATE)
	MustSucceed(t, "map memory", err)
	t.Cleanup(func() { _ = unix.Munmap(b) })
	return b
}

// storedBytes reads a whole file past the page cache.
func storedBytes(path string) (all []byte, err error) {
	part, err := unix.Mmap(-1, 0, 1<<20, ReadWrite, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}
	defer unix.Munmap(part)
	err = WithFile(path, unix.O_RDONLY|unix.O_DIRECT, func(fd int) error {
		for {
			n, err := unix.Pread(fd, part, int64(len(all)))
			if err == unix.EINTR { // a signal of the Go runtime has ended the wait for a recall
				continue
			}
			all = append(all, part[:max(n, 0)]...)
			if n < len(part) {
				return err
			}
		}
	})
	return all, err
}

// difference describes the first byte in which the arguments differ, if there is one.
func difference(got, want []byte) error {
	if bytes.Equal(got, want) {
		return nil
	}
	at := differ(got, want)
	return fmt.Errorf("%d bytes, want %d; from byte %d on, %.8x should be %.8x",
		len(got), len(want), at, got[at:], want[at:])
}

func expectStored(t *testing.T, path string, want []byte) {
	t.Helper()
	got, err := storedBytes(path)
	if NoError(t, "read", err) {
		NoError(t, "the stored file", difference(got, want))
	}
}

// raceRounds is how often a test tries a race, given the number for -short.
func raceRounds(t *testing.T, short uint64) int {
	usual := testenv.Size(3*short, short)
	if Emulated {
		usual = max(1, short/5)
	}
	return int(Number(t, "SCOUTFS_ROUNDS", usual))
}

// pauseUpTo sleeps for a random time. The timers of Go would round that up to a millisecond.
func pauseUpTo(most time.Duration) { pauseFor(rand.N(most * Slowness)) }

func pauseFor(d time.Duration) {
	ts := unix.NsecToTimespec(d.Nanoseconds())
	_ = unix.Nanosleep(&ts, nil) // a signal only shortens the pause
}

// hostPair is one directory as two hosts see it. It has no nodes if it is on ext4.
type hostPair struct {
	here, there string
	nodes       []*Volume
}

// loneMount stands for an option, and makes both hosts the only mount of a volume.
const loneMount = "alone"

// openStored opens a file on the other host, so that reads show what is stored. On ext4 it uses the
// page cache, because a direct read beside a store to a mapping can fail there.
func (p hostPair) openStored(t *testing.T, name string) int {
	if p.nodes == nil {
		return openFD(t, p.there+"/"+name, rdonly)
	}
	return openFD(t, p.there+"/"+name, rdonly|unix.O_DIRECT)
}

// forHostPairs runs a test on two mounts with each of some options. Its long form also runs on
// ext4, which shows that the test demands nothing else than that does.
func forHostPairs(t *testing.T, test func(*testing.T, hostPair), options ...string) {
	AllowWaitingFaults(t)
	for _, option := range options {
		t.Run(option, func(t *testing.T) {
			if option == loneMount {
				v := NewVolume(t).Mount()
				test(t, hostPair{v.Mnt, v.Mnt, []*Volume{v}})
				return
			}
			nodes := NewCluster(t, 2, option)
			test(t, hostPair{nodes[0].Mnt, nodes[1].Mnt, nodes})
		})
	}
	if !testing.Short() && !Emulated {
		t.Run("ext4", func(t *testing.T) {
			dir := LocalFS(t)
			test(t, hostPair{here: dir, there: dir})
		})
	}
}

// run runs a subtest in a directory of its own, and removes that afterwards.
func (p hostPair) run(t *testing.T, name string, test func(*testing.T, hostPair)) {
	t.Run(name, func(t *testing.T) {
		sub := hostPair{p.here + "/" + name, p.there + "/" + name, p.nodes}
		MustSucceed(t, "mkdir", os.Mkdir(sub.here, 0o755))
		t.Cleanup(func() { NoError(t, "remove", os.RemoveAll(sub.here)) })
		Within(t, p.nodes, Limit+time.Duration(Number(t, "SCOUTFS_ROUNDS", 0))*time.Second, func() { test(t, sub) })
	})
}

// tally counts the wrong results of some tests for the report of a campaign.
type tally struct{ wrong, all int }

// add counts a result, and shows the first wrong ones of a test.
func (c *tally) add(t *testing.T, err error) {
	t.Helper()
	c.all++
	if err == nil {
		return
	}
	c.wrong++
	if !t.Failed() {
		t.Errorf("result %d: %v", c.all, err)
	}
}

func (c *tally) report(t *testing.T, what string) {
	t.Helper()
	t.Logf("campaign: %s: %d of %d %s", t.Name(), c.wrong, c.all, what)
}
