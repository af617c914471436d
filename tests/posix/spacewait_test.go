// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// awaitCount waits until a status file has a number from least to most.
func awaitCount(t *testing.T, path string, least, most int) {
	t.Helper()
	var text []byte
	var err error
	if !testenv.Until(Limit, func() bool {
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
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	waiters := a.FillAndWait()
	data := bytes.Repeat([]byte("waits"), 1<<21)
	written := make(chan error, 1)
	go func() {
		f, err := os.Create(a.On("written"))
		for off := 0; off < len(data) && err == nil; off += 5000 { // parts of pages
			_, err = f.Write(data[off:min(off+5000, len(data))])
		}
		f.Close()
		written <- err
	}()
	awaitCount(t, waiters, 1, 1)

	killed := exec.Command("fallocate", "-l", "8M", a.On("killed"))
	NoError(t, "start fallocate", killed.Start())
	awaitCount(t, waiters, 2, 2)
	NoError(t, "kill fallocate", killed.Process.Kill())
	if killed.Wait() == nil {
		t.Error("fallocate has succeeded on a full volume")
	}
	awaitCount(t, waiters, 1, 1)

	if out, err := a.Upgrade(); err != nil {
		t.Fatalf("upgrade: %v: %s", err, out)
	}
	awaitCount(t, waiters, 1, 1)
	b.Sh("touch killed; cat written >/dev/null; truncate -s 0 ballast")
	NoError(t, "write", <-written)
	if got, err := os.ReadFile(b.On("written")); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the file has %d bytes, want %d: %v", len(got), len(data), err)
	}
}

// TestSpaceWaitOfMapping: stores through a mapping reach the file when space is freed.
func TestSpaceWaitOfMapping(t *testing.T) {
	v := NewVolume(t).Mount()
	waiters := v.FillAndWait()
	data := bytes.Repeat([]byte("wait"), 2<<20)
	f, err := os.Create(v.On("mapped"))
	NoError(t, "create", err)
	defer f.Close()
	NoError(t, "truncate", f.Truncate(int64(len(data))))
	mapped, err := unix.Mmap(int(f.Fd()), 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	NoError(t, "mmap", err)
	defer unix.Munmap(mapped)
	source, err := os.CreateTemp(t.TempDir(), "")
	NoError(t, "create", err)
	defer source.Close()
	_, err = source.Write(data)
	NoError(t, "write", err)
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
	NoError(t, "truncate", os.Truncate(v.On("ballast"), 0))
	NoError(t, "store and msync", <-synced)
	v.Sh("dd if=mapped iflag=direct bs=1M status=none | cmp - " + source.Name())
}
