// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"scoutfs/host/process"
	"scoutfs/host/procfs"
)

// childEnv describes the copy to the child, which is this program again. The data goes through its
// standard input or output, and its exit status is an error number.
const childEnv = "SCOUTFS_COPY_MEMORY"

// The child takes over here, so that it works in each program that serves a mount.
func init() {
	if text := os.Getenv(childEnv); text != "" {
		os.Exit(int(runChild(text)))
	}
}

func runChild(text string) syscall.Errno {
	var x Copy
	var n int
	if _, err := fmt.Sscan(text, &x.Thread, &x.Addr, &n, &x.Write); err != nil {
		return syscall.EFAULT
	}
	x.Data = make([]byte, n)
	var err error
	if x.Write {
		_, err = io.ReadFull(os.Stdin, x.Data)
	}
	if err == nil {
		err = x.Direct()
	}
	if err == nil && !x.Write {
		_, err = os.Stdout.Write(x.Data)
	}
	switch err {
	case nil:
		return 0
	case syscall.EPERM:
		return syscall.EPERM
	}
	return syscall.EFAULT
}

// inChild copies in a process of its own. exited is called when that is gone, which may be long
// after the return: not even SIGKILL ends a wait for a FUSE server that has read the request.
func (x Copy) inChild(ctx context.Context, exited func()) error {
	cmd := exec.Command(procfs.Current.Path("exe"))
	cmd.Args[0], cmd.Dir = "scoutfs", "/"
	cmd.Env = []string{childEnv + "=" + fmt.Sprintln(x.Thread, x.Addr, len(x.Data), x.Write)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	var out bytes.Buffer
	cmd.Stdout = &out
	if x.Write {
		cmd.Stdin = bytes.NewReader(bytes.Clone(x.Data))
	}
	runtime.LockOSThread() // the child is killed when this thread exits
	defer runtime.UnlockOSThread()
	if err := process.Start(cmd); err != nil {
		exited()
		return fmt.Errorf("start a process that copies the buffer of an ioctl: %w", err)
	}
	done := make(chan error, 1)
	go func() {
		err := cmd.Wait()
		exited()
		done <- err
	}()
	select {
	case <-ctx.Done():
		_ = cmd.Process.Kill() // must precede the reply, after which another thread may get the caller's id
		return syscall.EINTR
	case err := <-done:
		if err == nil {
			copy(x.Data, out.Bytes())
			return nil
		}
		if cmd.ProcessState.ExitCode() == int(syscall.EPERM) {
			return syscall.EPERM
		}
		return syscall.EFAULT
	}
}
