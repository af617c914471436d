// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// The tools of this file touch mappings as programs do, with ordinary page faults. A daemon can
// tell those from the faults of a system call.

const readWrite = unix.PROT_READ | unix.PROT_WRITE

// errBus stands for the signal SIGBUS.
var errBus = errors.New("SIGBUS")

// touch copies to or from a mapping.
func touch(to, from []byte) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		r := recover()
		if _, isFault := r.(interface{ Addr() uintptr }); isFault {
			err = errBus
		} else if r != nil {
			panic(r)
		}
	}()
	copy(to, from)
	return nil
}

// allowWaitingFaults lets the test go on while some of its threads wait in page faults. Each of
// those keeps a processor of the Go runtime, and holds up a collection of garbage.
func allowWaitingFaults(t *testing.T) {
	processors := runtime.GOMAXPROCS(8)
	percent := debug.SetGCPercent(-1)
	bound := debug.SetMemoryLimit(256 << 20)
	t.Cleanup(func() {
		runtime.GOMAXPROCS(processors)
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(bound)
	})
}

// sharedMap is a shared mapping of the start of a file.
type sharedMap struct {
	t     *testing.T
	bytes []byte
}

// mapShared maps a file, and closes the descriptor. Each program that the test starts would
// otherwise close its copy, which writes the pages back.
func mapShared(t *testing.T, path string, flags, protection, size int) *sharedMap {
	t.Helper()
	m := &sharedMap{t: t}
	mustSucceed(t, "map", withFile(path, flags, func(fd int) (err error) {
		m.bytes, err = unix.Mmap(fd, 0, size, protection, unix.MAP_SHARED)
		return err
	}))
	t.Cleanup(m.unmap)
	return m
}

func (m *sharedMap) store(off int, b []byte) error { return touch(m.bytes[off:], b) }

func (m *sharedMap) sync() error { return unix.Msync(m.bytes, unix.MS_SYNC) }

func (m *sharedMap) unmap() {
	if m.bytes != nil {
		noError(m.t, "unmap", unix.Munmap(m.bytes))
		m.bytes = nil
	}
}

func mustSucceed(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// openFD opens a file until the end of the test.
func openFD(t *testing.T, path string, flags int) int { return int(openLog(t, path, flags).Fd()) }

// alignedBytes returns memory for direct I/O, which lasts until the end of the test.
func alignedBytes(t *testing.T, n int) []byte {
	b, err := unix.Mmap(-1, 0, n, readWrite, unix.MAP_ANON|unix.MAP_PRIVATE)
	mustSucceed(t, "map memory", err)
	t.Cleanup(func() { _ = unix.Munmap(b) })
	return b
}

// storedBytes reads a whole file past the page cache.
func storedBytes(path string) (all []byte, err error) {
	part, err := unix.Mmap(-1, 0, 1<<20, readWrite, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}
	defer unix.Munmap(part)
	err = withFile(path, unix.O_RDONLY|unix.O_DIRECT, func(fd int) error {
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
	if noError(t, "read", err) {
		noError(t, "the stored file", difference(got, want))
	}
}

// raceRounds is how often a test tries a race, given the number for -short.
func raceRounds(t *testing.T, short uint64) int {
	usual := testenv.Size(3*short, short)
	if emulated {
		usual = max(1, short/5)
	}
	return int(number(t, "SCOUTFS_ROUNDS", usual))
}

// pauseUpTo sleeps for a random time. The timers of Go would round that up to a millisecond.
func pauseUpTo(most time.Duration) { pauseFor(rand.N(most * slowness)) }

func pauseFor(d time.Duration) {
	ts := unix.NsecToTimespec(d.Nanoseconds())
	_ = unix.Nanosleep(&ts, nil) // a signal only shortens the pause
}

// hostPair is one directory as two hosts see it. It has no nodes if it is on ext4.
type hostPair struct {
	here, there string
	nodes       []*volume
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
	allowWaitingFaults(t)
	for _, option := range options {
		t.Run(option, func(t *testing.T) {
			if option == loneMount {
				v := newVolume(t).mount()
				test(t, hostPair{v.mnt, v.mnt, []*volume{v}})
				return
			}
			nodes := newCluster(t, 2, option)
			test(t, hostPair{nodes[0].mnt, nodes[1].mnt, nodes})
		})
	}
	if !testing.Short() && !emulated {
		t.Run("ext4", func(t *testing.T) {
			dir := localFS(t)
			test(t, hostPair{here: dir, there: dir})
		})
	}
}

// run runs a subtest in a directory of its own, and removes that afterwards.
func (p hostPair) run(t *testing.T, name string, test func(*testing.T, hostPair)) {
	t.Run(name, func(t *testing.T) {
		sub := hostPair{p.here + "/" + name, p.there + "/" + name, p.nodes}
		mustSucceed(t, "mkdir", os.Mkdir(sub.here, 0o755))
		t.Cleanup(func() { noError(t, "remove", os.RemoveAll(sub.here)) })
		within(t, p.nodes, limit+time.Duration(number(t, "SCOUTFS_ROUNDS", 0))*time.Second, func() { test(t, sub) })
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
