// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"syscall"
	"unicode/utf8"

	"scoutfs/mount/mountstate"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/client/rundir"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
	"scoutfs/host/procfs"
	"scoutfs/query"
)

// mountPathEnv names a path in the mount that commands use without -p.
const mountPathEnv = "SCOUTFS_MOUNT_PATH"

const pathOptionHelp = "any `PATH` in the mounted file system"

// addPathOption adds -p. Use targetPath to get its value.
func addPathOption(c *cobra.Command) {
	c.Flags().StringP("path", "p", "", pathOptionHelp+", default $"+mountPathEnv+" or the current directory")
}

func addRunDirOption(c *cobra.Command, dir *string) {
	c.Flags().StringVar(dir, "run-dir", mountstate.DefaultRunDir, "directory of the status tree")
}

func runDirOf(c *cobra.Command) rundir.Dir { return rundir.Dir(c.Flag("run-dir").Value.String()) }

// addJSONOption adds --json.
func addJSONOption(c *cobra.Command, what string) {
	c.Flags().Bool("json", false, "print "+what)
}

func wantsJSON(c *cobra.Command) bool {
	yes, _ := c.Flags().GetBool("json")
	return yes
}

// notText returns name if it is not UTF-8, which a JSON string must be; otherwise nil. It is for a
// field of its own, which is base64.
func notText(name []byte) []byte {
	if utf8.Valid(name) {
		return nil
	}
	return name
}

// printJSON prints v on one line.
func printJSON(w io.Writer, v any) error { return json.NewEncoder(w).Encode(v) }

// namedPath returns the value of -p or of the variable, or "" if neither names a path.
func namedPath(c *cobra.Command) string {
	path, _ := c.Flags().GetString("path") // some commands lack the option
	return cmp.Or(path, os.Getenv(mountPathEnv))
}

// pathOrWorkDir is [targetPath] without a guess.
func pathOrWorkDir(c *cobra.Command) string { return cmp.Or(namedPath(c), ".") }

// targetPath returns the path on which a command works if it has no path as an argument. It
// accesses no mount, since one may hang.
func targetPath(c *cobra.Command) (string, error) {
	if namedPath(c) != "" || !slices.Contains(findsMount, commandName(c)) {
		return pathOrWorkDir(c), nil
	}
	runDir := rundir.Dir(mountstate.DefaultRunDir)
	if c.Flags().Lookup("run-dir") != nil {
		runDir = runDirOf(c)
	}
	workDir, _ := unix.Getwd() // a directory that was removed is in no mount
	return cmdline.DefaultMount(workDir, runDir.Records(), rundir.MountTable(procfs.Current))
}

// argumentOrTarget returns the first argument, or [targetPath] if there is none.
func argumentOrTarget(c *cobra.Command, args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	return targetPath(c)
}

// target is an open file or directory of a mount.
type target struct {
	client.File
	path string
}

// fakeKernel answers the ioctls of all commands in tests.
var fakeKernel func(nr format.IoctlNr, arg []byte) (int, error)

// openTarget opens a file with an access mode of open(2).
func openTarget(path string, mode int) (*target, error) {
	// Without O_NONBLOCK the open of a fifo would wait for a writer.
	fd, err := unix.Open(path, mode|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("failed to open '%s': %w", path, err)
	}
	return &target{client.File{Fd: fd, Kernel: fakeKernel}, path}, nil
}

// onMount is onFile for the path of the option -p.
func onMount(c *cobra.Command, fn func(t *target, out *bufio.Writer) error) error {
	path, err := targetPath(c)
	if err != nil {
		return err
	}
	return onFile(c, path, unix.O_RDONLY, fn)
}

// onFile opens a file and calls fn, which prints to out.
func onFile(c *cobra.Command, path string, mode int, fn func(t *target, out *bufio.Writer) error) error {
	t, err := openTarget(path, mode)
	if err != nil {
		return err
	}
	defer t.close()
	out := bufio.NewWriter(c.OutOrStdout())
	err = fn(t, out)
	if flushErr := out.Flush(); err == nil {
		err = flushErr
	}
	return err
}

func (t *target) close() { unix.Close(t.Fd) }

// explain adds a sentence to the error with which other file systems refuse an ioctl.
func (t *target) explain(err error) error {
	if errors.Is(err, syscall.ENOTTY) {
		return fmt.Errorf("'%s' is not in a mounted ScoutFS file system: %w", t.path, err)
	}
	return err
}

// failed words the error of an ioctl like the original. It returns nil for nil.
func (t *target) failed(ioctl string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s ioctl failed: %w", ioctl, t.explain(err))
}

// failedOn is failed with the name of the file.
func (t *target) failedOn(ioctl string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s ioctl failed on '%s': %w", ioctl, t.path, t.explain(err))
}

// printEach calls show for each element of the list that an ioctl returns.
func printEach[T any](t *target, ioctl string, list iter.Seq2[T, error], show func(T) error) error {
	for e, err := range list {
		if err != nil {
			return t.failed(ioctl, err)
		}
		if err := show(e); err != nil {
			return err
		}
	}
	return nil
}

// onQuery takes a view of the volume that has the paths, and calls fn. isStreaming says that fn
// prints while it runs: on a terminal that shows the progress.
func onQuery(c *cobra.Command, paths []string, isStreaming bool, fn func(*query.Query) error) error {
	o := query.Options{Log: c.ErrOrStderr()}
	if isTerminal(c.ErrOrStderr()) && !(isStreaming && isTerminal(c.OutOrStdout())) {
		o.Terminal = text.Unwrap(c.ErrOrStderr())
	}
	if len(paths) == 0 {
		path, err := targetPath(c)
		if err != nil {
			return err
		}
		paths = []string{path}
	}
	q, err := query.Open(paths, o)
	if err != nil {
		return err
	}
	defer q.Close()
	if err := fn(q); err != nil {
		return err
	}
	return q.Err()
}
