// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/ioctl"
)

// mountPathEnv names a path in the mount that commands use without -p.
const mountPathEnv = "SCOUTFS_MOUNT_PATH"

// addPathOption adds -p. Use targetPath to get its value.
func addPathOption(c *cobra.Command) {
	c.Flags().StringP("path", "p", "", "any `PATH` in the mounted file system, default $"+mountPathEnv+" or the current directory")
}

// addJSONOption adds --json.
func addJSONOption(c *cobra.Command, what string) {
	c.Flags().Bool("json", false, "print "+what)
}

func wantsJSON(c *cobra.Command) bool {
	yes, _ := c.Flags().GetBool("json")
	return yes
}

// notText returns name if it is not UTF-8, which a JSON string must be; else nil. It is for a
// field of its own, which is base64.
func notText(name []byte) []byte {
	if utf8.Valid(name) {
		return nil
	}
	return name
}

// printJSON prints v on one line.
func printJSON(w io.Writer, v any) error { return json.NewEncoder(w).Encode(v) }

func targetPath(c *cobra.Command) string {
	if path, _ := c.Flags().GetString("path"); path != "" {
		return path
	}
	if path := os.Getenv(mountPathEnv); path != "" {
		return path
	}
	return "."
}

// target is an open file or directory of a mount.
type target struct {
	fd   int
	path string
}

func openTarget(path string) (*target, error) {
	// Without O_NONBLOCK the open of a fifo would wait for a writer.
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("failed to open '%s': %w", path, err)
	}
	return &target{fd: fd, path: path}, nil
}

// onMount opens the mount that -p names and calls fn, which prints to out.
func onMount(c *cobra.Command, fn func(t *target, out *bufio.Writer) error) error {
	t, err := openTarget(targetPath(c))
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

func (t *target) close() { unix.Close(t.fd) }

// sysIoctl is a variable so that tests can replace it.
var sysIoctl = ioctl.Do

// ioctl performs an ioctl with the argument in place.
func (t *target) ioctl(nr format.IoctlNr, arg []byte) (int, error) {
	n, err := sysIoctl(t.fd, nr, arg)
	if errors.Is(err, syscall.ENOTTY) {
		return 0, fmt.Errorf("'%s' is not in a mounted ScoutFS file system: %w", t.path, err)
	}
	return n, err
}

// eachEntry performs an ioctl that stores entries, at most room of them, until there are no more,
// and calls fn for each. next returns the argument for the entries after last, which is nil at
// first; the kernel stores them at ptr. next returns nil if there can be no more.
func eachEntry[T format.Fixed](t *target, nr format.IoctlNr, room int, next func(ptr uint64, last *T) []byte, fn func(*T) error) error {
	buf := make([]byte, room*format.Size[T]())
	var pin runtime.Pinner
	defer pin.Unpin()
	ptr := ioctl.Address(&pin, buf)
	for arg := next(ptr, nil); arg != nil; {
		n, err := t.ioctl(nr, arg)
		if err != nil {
			return fmt.Errorf("%s ioctl failed: %w", strings.ToLower(format.Ioctls[uint8(nr)-1].Name), err)
		}
		entries := loadAll[T](buf, n)
		if len(entries) == 0 {
			return nil
		}
		for i := range entries {
			if err := fn(&entries[i]); err != nil {
				return err
			}
		}
		arg = next(ptr, &entries[len(entries)-1])
	}
	return nil
}
