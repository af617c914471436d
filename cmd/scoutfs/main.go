// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Command scoutfs creates, mounts, checks and inspects ScoutFS volumes. Each subcommand has its
// own file with a newXCommand function; the table in root.go lists them.
//
// Exit codes: 0 success; 1 failure or an unknown command; 64 invalid arguments.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/cmd/cmdline"
	"scoutfs/daemon"
	"scoutfs/daemon/daemonlog"
	"scoutfs/host/process"
	"scoutfs/offline/check"
)

func init() { runtime.LockOSThread() } // main stays on the first thread

func main() {
	var zoneErr error
	time.Local, zoneErr = text.LocalZone(os.Getenv("TZ"), time.Local)
	program := daemon.ThisProgram()
	isArchiveHelper := filepath.Base(os.Args[0]) == archiveHelper
	args, isHelper := os.Args[1:], daemon.IsMountHelper(os.Args[0]) || isArchiveHelper
	switch {
	case isHelper:
		var namespace string
		if args, namespace = helperArgs(args); args == nil {
			return
		}
		if namespace != "" {
			fmt.Fprintln(os.Stderr, daemon.EnterNamespace(namespace, args[1:]))
			os.Exit(helperSystemError)
		}
		if isArchiveHelper {
			args = archiveHelperArgs(args)
		}
	case filepath.Base(os.Args[0]) == "scoutfs-fenced":
		args = append([]string{"fenced"}, args...)
	}
	isProgram = true
	if process.IsChild() {
		os.Exit(process.AnswerParent(func(stdout, stderr io.Writer) int { return run(args, stdout, stderr) }))
	}
	if zoneErr != nil {
		fmt.Fprintln(os.Stderr, "scoutfs: warning:", zoneErr)
	}
	program.Main(func() int {
		if isHelper {
			return runHelper(program, args, os.Stdout, os.Stderr)
		}
		return runAs(program, args, os.Stdout, os.Stderr)
	})
}

// run executes a command line without the program's name and returns the exit
// code.
func run(args []string, stdout, stderr io.Writer) int {
	return runAs(new(daemon.Program), args, stdout, stderr)
}

// programKey finds the program in the context of a command.
type programKey struct{}

func programOf(c *cobra.Command) *daemon.Program {
	return c.Context().Value(programKey{}).(*daemon.Program)
}

// runAs is run for a program that may be a daemon.
func runAs(program *daemon.Program, args []string, stdout, stderr io.Writer) int {
	code, _ := execute(program, args, stdout, stderr)
	return code
}

// execute is runAs, and also returns the error that it has printed.
func execute(program *daemon.Program, args []string, stdout, stderr io.Writer) (code int, err error) {
	root, out := newRootCommand(), &output{w: stdout}
	if len(args) > 0 && slices.Contains(takesNegatives, args[0]) {
		args = cmdline.ProtectNegatives(root, args)
	}
	root.SetArgs(args)
	root.SetOut(text.NewSafeWriter(out))
	root.SetErr(text.NewSafeWriter(stderr))
	c, err := root.ExecuteContextC(context.WithValue(context.Background(), programKey{}, program))
	if log, ok := root.ErrOrStderr().(*daemonlog.Output); ok {
		defer log.Flush()
	}
	err = out.lost(c, err)
	return report(root.ErrOrStderr(), c, err), err
}

// output is the output of a command. Most commands do not check their writes, so it keeps the
// first error.
type output struct {
	w   io.Writer
	err error // the first failure of a write
}

func (o *output) Write(b []byte) (int, error) {
	n, err := o.w.Write(b)
	if o.err == nil {
		o.err = err
	}
	return n, err
}

// lost returns err, or an error if the output of a successful command is incomplete.
func (o *output) lost(c *cobra.Command, err error) error {
	exit := new(exitError)
	if o.err == nil || err != nil && (!errors.As(err, &exit) || exit.err != nil) {
		return err
	}
	err = fmt.Errorf("the output is incomplete: %w", o.err)
	if c.Name() == "check" {
		return &exitError{check.ExitFailure, err}
	}
	return err
}

// newDaemonLog returns the log of a daemon on w, with a copy in the system's log unless w is a
// terminal. source names the daemon there.
func newDaemonLog(w io.Writer, source ...string) *daemonlog.Output {
	o := daemonlog.New(w)
	if isProgram && !isTerminal(w) {
		o.CopyToSystem(source...)
	}
	return o
}

// isProgram is set by main. Tests run commands in their own process, which cannot be started
// again as a child.
var isProgram bool

// inChild reports whether the caller may block on a device or daemon that hangs.
func inChild() bool { return !isProgram || process.IsChild() }

// bounded runs the program's own command line in a child and prints the child's output. It returns
// the errors of [process.RunChild].
func bounded(c *cobra.Command, limit time.Duration) error {
	_ = os.Setenv(widthEnv, fmt.Sprint(foldWidth(c.OutOrStdout()))) // the name and the value are valid
	r, err := process.RunChild(os.Args, limit)
	if err != nil {
		return err
	}
	_, outErr := c.OutOrStdout().Write(r.Stdout)
	_, errErr := c.ErrOrStderr().Write(r.Stderr)
	if err = errors.Join(outErr, errErr); err == nil && r.Code != exitOK {
		return &exitError{code: r.Code}
	}
	return err
}
