// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// TestCallers32 makes ioctls from a program of 32 bits. Guests have no compiler, but can have the
// program.
func TestCallers32(t *testing.T) {
	caller, err := exec.LookPath("caller32")
	if err != nil {
		allowGoCache(t)
		caller = filepath.Join(openDir(t), "caller32")
		c := exec.Command("go", "build", "-gcflags=all=-N -l", "-o", caller, "./testdata/caller32")
		c.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH=386", "GOGC=400")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("build: %v\n%s", err, out)
		}
	}
	if _, err := command(limit, caller, "/"); errors.Is(err, syscall.ENOEXEC) {
		t.Skip("this kernel runs no programs of 32 bits")
	}
	v := newVolume(t).mount()
	v.sh("head -c 12K /dev/urandom > f; setfattr -n scoutfs.srch.caller f; sync .")
	v.must("quota-add", "-p", v.mnt, "-r", "1 7,L,- 0,L,- 0,L,- D 123456789012 -")
	const want = `read <nil> get_attr_x 0 3 12288
release 0
stat_more 0 0 3
stage 12288 <nil> true
search_xattrs 1 1 <nil> true
get_quota_rules 1 123456789012
`
	if got, err := command(limit, caller, v.on("f")); err != nil || got != want {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}
}

const (
	longStage = 128 << 20 // bytes of one call
	stageEnv  = "SCOUTFS_TEST_STAGE"
)

// stageZeros stages all of an offline file in one call.
func stageZeros(path string) (int, error) {
	buf, err := unix.Mmap(-1, 0, longStage, unix.PROT_READ, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Munmap(buf) }()
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	return ioctl(fd, format.IocStage, &format.IocStageArgs{
		DataVersion: 1, BufPtr: uint64(uintptr(unsafe.Pointer(&buf[0]))), Length: longStage,
	})
}

var stageRole = newRole("stage", serveStage)

// serveStage is the role of a process that is killed while it stages.
func serveStage(*gob.Decoder, *gob.Encoder) error {
	_, err := stageZeros(os.Getenv(stageEnv))
	return err
}

// TestLongStage: a signal that kills a program interrupts its call, with a part of the data staged.
// A signal that the program handles does not shorten the count, which callers would take for an
// error.
func TestLongStage(t *testing.T) {
	v := newVolume(t).mount()
	path := v.on("f")
	v.sh("touch f")
	v.must("setattr", "-V", "1", "-s", fmt.Sprint(longStage), "--offline", path)
	online := func() (n int) {
		var offline int
		_, err := fmt.Sscanf(v.must("get-attr-x", "-n", "-f", path), "online_blocks: %d\noffline_blocks: %d\n",
			&n, &offline)
		noError(t, "blocks", err)
		if n+offline != longStage/format.SmallSize {
			t.Errorf("%d blocks are online and %d offline", n, offline)
		}
		return n
	}
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), stageRole.env(), stageEnv+"="+path)
	noError(t, "start", c.Start())
	testenv.Await(t, "staging has begun", func() bool { return online() > 0 })
	noError(t, "kill", c.Process.Kill())
	within(t, []*volume{v}, limit, func() { _ = c.Wait() })
	t.Logf("%d blocks were staged before the kill", online())
	if n, err := interrupted(func() (int, error) { return stageZeros(path) }); n != longStage || err != nil {
		t.Errorf("staged %d bytes of %d, %v", n, longStage, err)
	}
	v.sh(fmt.Sprintf("cmp -n %d f /dev/zero", longStage))
}
