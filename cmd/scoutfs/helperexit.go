// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"io"
	"syscall"

	"scoutfs/daemon"
)

// The exit codes of mount(8), which passes on those of its helper.
const (
	helperUsage       = 1
	helperSystemError = 2
	helperInterrupted = 8
	helperFailure     = 32
)

const helperExitHelp = `  0  success
  1  wrong arguments, or the user is not root
  2  system error, such as no memory or a namespace that cannot be entered
  8  interrupted by a signal
  32  the mount failed; standard error says why`

// runHelper is runAs for mount.scoutfs.
func runHelper(program *daemon.Program, args []string, stdout, stderr io.Writer) int {
	return helperExitCode(execute(program, args, stdout, stderr))
}

// helperExitCode translates the result of the mount command. A bad mount option is a failed mount,
// as it is for the file systems of the kernel.
func helperExitCode(code int, err error) int {
	switch {
	case code == exitOK:
		return exitOK
	case code == exitUsage, errors.Is(err, daemon.ErrNotRoot):
		return helperUsage
	case errors.Is(err, syscall.ENOMEM):
		return helperSystemError
	case errors.Is(err, syscall.EINTR):
		return helperInterrupted
	}
	return helperFailure
}
