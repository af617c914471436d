// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// fillAndWait fills the volume, 1 GiB of it with the file ballast, and lets later writers wait.
// Each of them has to need more than the 2 MiB that a mount may have left. It returns the path
// of the status file that counts them.
func (v *volume) fillAndWait() (waiters string) {
	v.t.Helper()
	// The second attempt takes what a slow mount has given back too late for the first.
	v.sh("fallocate -l 1G ballast; for _ in 1 2; do refuses 'No space' fallocate -l 1T rest; done")
	if err := v.set("mount_options/enospc_wait_ms", "600000"); err != nil {
		v.t.Fatal(err)
	}
	return v.status("space_waiters")
}

// awaitCount waits until a status file has a number from least to most.
func awaitCount(t *testing.T, path string, least, most int) {
	t.Helper()
	var text []byte
	var err error
	if !testenv.Until(limit, func() bool {
		text, err = os.ReadFile(path)
		n, nerr := strconv.Atoi(strings.TrimSuffix(string(text), "\n"))
		return nerr == nil && least <= n && n <= most
	}) {
		t.Fatalf("%s has %q, want %d to %d: %v", path, text, least, most, err)
	}
}

// TestSpaceWait: a writer outlasts a full volume and an upgrade. Meanwhile another mount takes its
// lock, although the kernel may keep a page locked, and frees space.
func TestSpaceWait(t *testing.T) {
	nodes := newCluster(t, 2)
	a, b := nodes[0], nodes[1]
	waiters := a.fillAndWait()
	data := bytes.Repeat([]byte("waits"), 1<<21)
	written := make(chan error, 1)
	go func() {
		f, err := os.Create(a.on("written"))
		for off := 0; off < len(data) && err == nil; off += 5000 { // parts of pages
			_, err = f.Write(data[off:min(off+5000, len(data))])
		}
		f.Close()
		written <- err
	}()
	awaitCount(t, waiters, 1, 1)

	killed := exec.Command("fallocate", "-l", "8M", a.on("killed"))
	noError(t, "start fallocate", killed.Start())
	awaitCount(t, waiters, 2, 2)
	noError(t, "kill fallocate", killed.Process.Kill())
	if killed.Wait() == nil {
		t.Error("fallocate has succeeded on a full volume")
	}
	awaitCount(t, waiters, 1, 1)

	if out, err := a.upgrade(); err != nil {
		t.Fatalf("upgrade: %v: %s", err, out)
	}
	awaitCount(t, waiters, 1, 1)
	b.sh("touch killed; cat written >/dev/null; truncate -s 0 ballast")
	noError(t, "write", <-written)
	if got, err := os.ReadFile(b.on("written")); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the file has %d bytes, want %d: %v", len(got), len(data), err)
	}
}

// TestSpaceWaitOfMapping: stores through a mapping reach the file when space is freed.
func TestSpaceWaitOfMapping(t *testing.T) {
	v := newVolume(t).mount()
	waiters := v.fillAndWait()
	data := bytes.Repeat([]byte("wait"), 2<<20)
	f, err := os.Create(v.on("mapped"))
	noError(t, "create", err)
	defer f.Close()
	noError(t, "truncate", f.Truncate(int64(len(data))))
	mapped, err := unix.Mmap(int(f.Fd()), 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	noError(t, "mmap", err)
	defer unix.Munmap(mapped)
	source, err := os.CreateTemp(t.TempDir(), "")
	noError(t, "create", err)
	defer source.Close()
	_, err = source.Write(data)
	noError(t, "write", err)
	synced := make(chan error, 1)
	go func() {
		// A system call makes the stores, since the Go runtime would wait for a throttled page
		// fault.
		_, err := source.ReadAt(mapped, 0)
		if err == nil {
			err = unix.Msync(mapped, unix.MS_SYNC)
		}
		synced <- err
	}()
	awaitCount(t, waiters, 1, len(data)/4096)
	noError(t, "truncate", os.Truncate(v.on("ballast"), 0))
	noError(t, "store and msync", <-synced)
	v.sh("dd if=mapped iflag=direct bs=1M status=none | cmp - " + source.Name())
}
