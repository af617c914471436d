// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/process"
)

// The thread that drops the last use of a file system of the type fuseblk waits for the daemon's
// last commit, and not even SIGKILL ends that wait. So that thread must not belong to a command,
// which has to say what it waits for, or to the daemon, which could never exit.

// endWait is how long an unmount waits for the end of such a file system.
const endWait = time.Second

// Unmount unmounts whatever is mounted on dir.
func Unmount(dir string, force, lazy bool) error {
	flags := 0
	if force {
		flags |= unix.MNT_FORCE
	}
	if lazy {
		flags |= unix.MNT_DETACH
	}
	for range 50 {
		err := UnmountOnce(dir, flags)
		if err == nil {
			return nil
		}
		// The kernel itself may still hold a file for a moment.
		if !errors.Is(err, unix.EBUSY) || force || lazy {
			return fmt.Errorf("unmount %s: %w", dir, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	return fmt.Errorf("unmount %s: %w (a file on it is open, or a process has its working directory there)",
		dir, unix.EBUSY)
}

// UnmountOnce is umount2(2), except that it may return before the daemon has committed.
func UnmountOnce(dir string, flags int) error {
	if !strings.HasPrefix(Type(dir), "fuseblk") {
		return unix.Unmount(dir, flags)
	}
	// A second mount keeps the file system, and does not make the first one busy.
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil { // the mount is unbindable, or the unmount fails too
		return unix.Unmount(dir, flags)
	}
	second := os.NewFile(uintptr(fd), dir)
	defer second.Close()
	if err := unix.Unmount(dir, flags); err != nil {
		return err
	}
	closeInChild(second)
	return nil
}

// closeInChild closes a file, and lets a child process be its last user. If no child can be
// started, the file stays open.
func closeInChild(file *os.File) {
	input, lifeline, err := os.Pipe()
	if err != nil {
		return
	}
	defer input.Close()
	defer lifeline.Close()
	child := &exec.Cmd{
		Path: "/bin/sh", Args: []string{"scoutfs-unmount", "-c", "read -r _"}, Env: []string{}, Dir: "/",
		Stdin: input, ExtraFiles: []*os.File{file}, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if process.Start(child) != nil {
		return
	}
	file.Close()
	lifeline.Close()
	ended := make(chan error, 1)
	go func() { ended <- child.Wait() }()
	select {
	case <-ended:
	case <-time.After(endWait):
	}
}

// KeepNamespace is called by a process that serves a file system of the type fuseblk. If it is
// killed as the last one of its mount namespace, the kernel would end that namespace before it
// closes /dev/fuse, and so wait for ever. A descriptor of the namespace reverses that order.
var KeepNamespace = sync.OnceValue(func() error {
	_, err := unix.Open("/proc/self/ns/mnt", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	return os.NewSyscallError("open /proc/self/ns/mnt", err)
})
