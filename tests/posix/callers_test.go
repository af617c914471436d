// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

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
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestCallers32 makes ioctls from a program of 32 bits. Guests have no compiler, but can have the
// program.
func TestCallers32(t *testing.T) {
	caller, err := exec.LookPath("caller32")
	if err != nil {
		AllowGoCache(t)
		caller = filepath.Join(OpenDir(t), "caller32")
		c := exec.Command("go", "build", "-gcflags=all=-N -l", "-o", caller, "./testdata/caller32")
		c.Env = append(os.Environ(), "CGO_ENABLED=0", "GOARCH=386", "GOGC=400")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("build: %v\n%s", err, out)
		}
	}
	if _, err := Command(Limit, caller, "/"); errors.Is(err, syscall.ENOEXEC) {
		t.Skip("this kernel runs no programs of 32 bits")
	}
	v := NewVolume(t).Mount()
	v.Sh("head -c 12K /dev/urandom > f; setfattr -n scoutfs.srch.caller f; sync .")
	v.Must("quota-add", "-p", v.Mnt, "-r", "1 7,L,- 0,L,- 0,L,- D 123456789012 -")
	const want = `read <nil> get_attr_x 0 3 12288
release 0
stat_more 0 0 3
stage 12288 <nil> true
search_xattrs 1 1 <nil> true
get_quota_rules 1 123456789012
`
	if got, err := Command(Limit, caller, v.On("f")); err != nil || got != want {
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
	return Ioctl(fd, format.IocStage, &format.IocStageArgs{
		DataVersion: 1, BufPtr: uint64(uintptr(unsafe.Pointer(&buf[0]))), Length: longStage,
	})
}

var stageRole = NewRole("stage", serveStage)

// serveStage is the role of a process that is killed while it stages.
func serveStage(*gob.Decoder, *gob.Encoder) error {
	_, err := stageZeros(os.Getenv(stageEnv))
	return err
}

// TestLongStage: a signal that kills a program interrupts its call, with a part of the data staged.
// A signal that the program handles does not shorten the count, which callers would take for an
// error.
func TestLongStage(t *testing.T) {
	v := NewVolume(t).Mount()
	path := v.On("f")
	v.Sh("touch f")
	v.Must("setattr", "-V", "1", "-s", fmt.Sprint(longStage), "--offline", path)
	online := func() (n int) {
		var offline int
		_, err := fmt.Sscanf(v.Must("get-attr-x", "-n", "-f", path), "online_blocks: %d\noffline_blocks: %d\n",
			&n, &offline)
		NoError(t, "blocks", err)
		if n+offline != longStage/format.SmallSize {
			t.Errorf("%d blocks are online and %d offline", n, offline)
		}
		return n
	}
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), stageRole.Env(), stageEnv+"="+path)
	NoError(t, "start", c.Start())
	testenv.Await(t, "staging has begun", func() bool { return online() > 0 })
	NoError(t, "kill", c.Process.Kill())
	Within(t, []*Volume{v}, Limit, func() { _ = c.Wait() })
	t.Logf("%d blocks were staged before the kill", online())
	if n, err := Interrupted(func() (int, error) { return stageZeros(path) }); n != longStage || err != nil {
		t.Errorf("staged %d bytes of %d, %v", n, longStage, err)
	}
	v.Sh(fmt.Sprintf("cmp -n %d f /dev/zero", longStage))
}
