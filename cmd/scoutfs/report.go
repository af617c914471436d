// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/cmd/cmdline"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Exit codes.
const (
	exitOK      = 0
	exitFailure = 1
	exitUsage   = 64
)

// usageError is an error in the arguments.
type usageError struct{ reason string }

func (e *usageError) Error() string { return e.reason }

func usagef(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

// unknownCommandError holds the argument in the place of the command, if there was one.
type unknownCommandError struct{ name string }

func (e *unknownCommandError) Error() string {
	return "unrecognized command: '" + text.SafeLine(e.name) + "'"
}

// errReported is an error that has already been printed.
var errReported = errors.New("reported")

// errUsageShown ends a command that only had to print its usage.
var errUsageShown = errors.New("usage shown")

// report prints the error of command c, if any, and returns the exit code.
func report(w io.Writer, c *cobra.Command, err error) int {
	var unknown *unknownCommandError
	var usage *usageError
	var exit *exitError
	switch {
	case err == nil || errors.Is(err, errUsageShown):
		return exitOK
	case errors.As(err, &exit):
		if exit.err != nil {
			report(w, c, exit.err)
		}
		return exit.code
	case errors.Is(err, errReported):
		return exitFailure
	case errors.As(err, &unknown):
		if unknown.name == "" {
			printUsage(w, c.Root())
		} else {
			list := "scoutfs help all"
			if c.HasParent() {
				list = c.CommandPath() + " --help"
			}
			fmt.Fprintf(w, "scoutfs: %v\n%s`%s' lists all commands.\n", unknown, nearCommands(c, unknown.name), list)
		}
		return exitFailure
	case errors.As(err, &usage):
		fmt.Fprintf(w, "%s: %v\nTry `scoutfs %[1]s --help' for more information.\n",
			commandName(c), message(c, usage)+archiveHint(c))
		return exitUsage
	}
	if !isOriginal(c) {
		fmt.Fprintln(w, strings.ReplaceAll(message(c, err), "\n", "; "))
		return exitFailure
	}
	errno := errnoIn(err)
	if _, bare := err.(syscall.Errno); !bare {
		fmt.Fprintln(w, message(c, err))
	}
	fmt.Fprintf(w, "scoutfs: %s failed: %s (%d)\n", c.Name(), errnoText(errno), int(errno))
	return exitFailure
}

// originalCommands are the commands that the original has too. Scripts may read the line with the
// error number that ends their errors.
var originalCommands = []string{
	"change-format-version", "change-quorum-config", "counters", "data-wait-err", "data-waiting", "df",
	"get-allocated-inos", "get-attr-x", "get-fiemap", "get-referring-entries", "ino-path", "list-hidden-xattrs", "mkfs",
	"move-blocks", "prepare-empty-data-device", "print", "punch-offline", "quota-add", "quota-del", "quota-list",
	"quota-restore", "quota-wipe", "read-xattr-index", "read-xattr-totals", "release", "resize-devices",
	"search-xattrs", "set-attr-x", "setattr", "stage", "stat", "statfs", "walk-inodes",
}

func isOriginal(c *cobra.Command) bool {
	return slices.Contains(originalCommands, commandName(c))
}

// nearCommands asks whether the user has meant a subcommand of c that resembles name.
func nearCommands(c *cobra.Command, name string) string {
	if name == "version" && !c.HasParent() {
		return "Did you mean --version? "
	}
	c.SuggestionsMinimumDistance = min(2, len(name)/3)
	near := c.SuggestionsFor(name)
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() && len(name) > 2 && strings.Contains(sub.Name(), strings.ToLower(name)) {
			near = append(near, sub.Name())
		}
	}
	slices.Sort(near)
	near = append(cmdline.NestedCommands(c, name), slices.Compact(near)...)
	if len(near) == 0 {
		return ""
	}
	return "Did you mean " + strings.Join(near[:min(len(near), 6)], ", ") + "? "
}

// errnoIn returns the error number of err.
func errnoIn(err error) syscall.Errno {
	var e syscall.Errno
	if errors.As(err, &e) && e != 0 {
		return e
	}
	// Errors of this program match error numbers without wrapping them.
	for _, e := range []syscall.Errno{syscall.ESTALE, syscall.EIO, syscall.EINVAL, syscall.EBUSY, syscall.ENOSPC,
		syscall.ENOENT, syscall.EEXIST, syscall.EPERM, syscall.EINTR, syscall.ENOLINK} {
		if errors.Is(err, e) {
			return e
		}
	}
	return syscall.EIO
}

// errnoText is the C library's text of an error number.
func errnoText(e syscall.Errno) string {
	if e == syscall.ESTALE {
		return "Stale file handle"
	}
	s := e.Error()
	return strings.ToUpper(s[:1]) + s[1:]
}

// flagError is the result of options that cannot be parsed. pflag reports -h as ErrHelp where the
// command has no such option, and cobra then prints the help.
func flagError(_ *cobra.Command, err error) error {
	if errors.Is(err, pflag.ErrHelp) {
		return err
	}
	return &usageError{cmdline.FlagMessage(err)}
}

// archiveHint completes an error in the arguments of stage and release. These commands are for
// other archive software, which always names a data version.
func archiveHint(c *cobra.Command) string {
	verb := map[string]string{"stage": "recall", "release": "release"}[commandName(c)]
	if verb == "" || c.Flags().Changed("data-version") {
		return ""
	}
	return "; to " + verb + " files with the volume's own archive, run 'scoutfs archive " + c.Name() + " PATH'"
}
