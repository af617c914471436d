// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// A daemon reports a failure to a command in one line: the error number, a space, and the text.
// Damage has the number of a failing device, so its line ends with damageMark.

const damageMark = "\t(damage)"

func failureLine(errno syscall.Errno, text string) string {
	return fmt.Sprintf("%d %s", int(errno), strings.ReplaceAll(oneLine(text), "\t", " "))
}

// mountFailureLine is the line for a mount that has failed.
func mountFailureLine(err error) string {
	line := failureLine(errnoOf(err, syscall.EIO), err.Error())
	if isDamage(err) {
		return line + damageMark
	}
	return line
}

func oneLine(text string) string { return strings.ReplaceAll(text, "\n", "; ") }

// isDamage reports whether err says that a device has wrong contents.
func isDamage(err error) bool {
	_, isCorrupt := errors.AsType[*format.CorruptError](err)
	_, isStale := errors.AsType[*format.StaleError](err)
	sent, isSent := errors.AsType[*daemonError](err)
	return isCorrupt || isStale || isSent && sent.isDamage
}

// errnoOf returns the error number that err wraps, or the fallback if there is none.
func errnoOf(err error, fallback syscall.Errno) syscall.Errno {
	errors.As(err, &fallback)
	return fallback
}

// answer sends a command its line, unless the command has exited.
func answer(fd int, line string) { _ = unix.Send(fd, []byte(oneLine(line)+"\n"), unix.MSG_NOSIGNAL) }

// daemonError is an error whose text is complete without that of its number, such as one that the
// daemon has sent through a socket.
type daemonError struct {
	text     string
	errno    syscall.Errno
	isDamage bool
}

func (e *daemonError) Error() string { return e.text }
func (e *daemonError) Unwrap() error { return e.errno }

// refusal returns an error that matches errno, for cases where the text of errno would mislead.
func refusal(errno syscall.Errno, text string, args ...any) error {
	return &daemonError{text: fmt.Sprintf(text, args...), errno: errno}
}

func parseFailure(line string) error {
	nr, text, ok := strings.Cut(line, " ")
	n, err := strconv.Atoi(nr)
	if !ok || err != nil {
		return errors.New(line)
	}
	text, isDamage := strings.CutSuffix(text, damageMark)
	return &daemonError{text: text, errno: syscall.Errno(n), isDamage: isDamage}
}
