// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// isMountHelper reports whether mount(8) runs the program for the type scoutfs, or for
// one of the types in the mount table. Without a helper of that name mount(8) would run
// libfuse's, which cannot mount volumes.
func isMountHelper(argv0 string) bool {
	return slices.Contains([]string{"mount.scoutfs", "mount.fuse.scoutfs", "mount.fuseblk.scoutfs"}, filepath.Base(argv0))
}

// helperArgs turns the arguments of mount(8), DATA DIR [-sfnv] [-N namespace] [-o options] [-t
// type], into those of the mount command. They are nil if mount(8) only pretends to mount.
// namespace is the file of the mount namespace for the mount; empty for the current one.
func helperArgs(args []string) (out []string, namespace string) {
	out = []string{"mount"}
	var operands []string
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-o" && i+1 < len(args):
			i++
			out = append(out, "-o", args[i])
		case arg == "-N" && i+1 < len(args):
			i++
			namespace = args[i]
		case arg == "-t" && i+1 < len(args):
			i++
		case arg == "-h" || arg == "--help":
			return []string{"mount", "--help"}, ""
		case arg == "-f":
			return nil, ""
		case strings.HasPrefix(arg, "-") && arg != "-":
			// -s sloppy, -n no mtab and -v verbose have no effect.
		default:
			operands = append(operands, arg)
		}
	}
	return append(out, operands...), namespace
}

// enterNamespace enters a mount namespace and runs the program again there, as the mount command
// with args. It returns only after an error, and must be called on the first thread.
func enterNamespace(file string, args []string) error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	fd, err := unix.Open(file, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Unshare(unix.CLONE_FS) // otherwise the kernel refuses a process with threads
	}
	if err == nil {
		err = unix.Setns(fd, unix.CLONE_NEWNS)
	}
	if err != nil {
		return fmt.Errorf("enter mount namespace %s: %w", file, err)
	}
	return fmt.Errorf("run %s in mount namespace %s: %w", exe, file, unix.Exec(exe, append(os.Args[:1:1], args...), os.Environ()))
}
