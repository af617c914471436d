// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// detachedEnv is set for the process that [Detach] starts.
const detachedEnv = "SCOUTFS_DETACHED"

// Detach runs this program with a command line in a session of its own, and copies its messages to
// stderr. It returns 0 when that process has called [ReleaseParent], or the code of its exit.
func Detach(ctx context.Context, args []string, stderr io.Writer) (code int, _ error) {
	program, err := os.Executable()
	if err != nil {
		return 0, err
	}
	cmd := &exec.Cmd{
		Path: program, Args: args, Env: append(os.Environ(), detachedEnv+"=1"),
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	signs, outErr := cmd.StdoutPipe()
	messages, errErr := cmd.StderrPipe()
	if err := errors.Join(outErr, errErr); err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(syscall.SIGTERM) })()
	_, _ = io.Copy(stderr, messages) // the exit code tells a failure too
	if sign, _ := io.ReadAll(signs); len(sign) > 0 {
		return 0, nil
	}
	if err := cmd.Wait(); !cmd.ProcessState.Exited() {
		return 0, err
	}
	return cmd.ProcessState.ExitCode(), nil
}

// IsDetached reports whether [Detach] has started this process.
func IsDetached() bool { return os.Getenv(detachedEnv) != "" }

// ReleaseParent lets [Detach] return. The process gives up its output and its working directory.
func ReleaseParent() {
	_ = os.Chdir("/") // otherwise it only keeps a file system busy
	_, _ = unix.Write(1, []byte{1})
	_ = unix.Dup3(0, 1, 0) // the input is /dev/null
	_ = unix.Dup3(0, 2, 0)
}
