// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/format"
)

// This file says what the first argument of an archive command means. A mount point and the value
// of -p name only the volume. Any other path is never widened to the volume without a word.

// namesOnlyVolume reports whether the first argument stands for its whole volume.
func (a *archiveCall) namesOnlyVolume() bool {
	var st unix.Stat_t
	isMountPoint := unix.Stat(a.args[0], &st) == nil && format.Ino(st.Ino) == format.RootIno
	return isMountPoint || a.c.Flags().Changed("path")
}

// paths returns the files and trees that the arguments name. Without any, it is the whole volume.
func (a *archiveCall) paths() []string {
	if a.namesOnlyVolume() {
		return a.args[1:]
	}
	return a.args
}

// refusePart keeps a command that deletes or cancels from reaching further than its argument.
func (a *archiveCall) refusePart() error {
	if a.namesOnlyVolume() {
		return nil
	}
	return usagef("this command works only on the whole volume, and '%s' is no mount point: name the mount point",
		text.SafeName(a.args[0]))
}

// warnOfPart tells the caller that a command reaches further than its argument.
func (a *archiveCall) warnOfPart() {
	if !a.namesOnlyVolume() {
		fmt.Fprintf(a.c.ErrOrStderr(), "warning: archive %s works on the whole volume, and not only on '%s'\n",
			a.c.Name(), text.SafeName(a.args[0]))
	}
}

// isInVolume is for a command that has not opened its volume yet, and reports that failure itself.
func (a *archiveCall) isInVolume() bool {
	m, err := client.Open(a.args[0])
	if err == nil {
		m.Close()
	}
	return err == nil
}

// onWholeVolume is [onArchive] for a command that cannot keep to a part of the volume.
func onWholeVolume(fn func(*archiveCall) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		return onArchive(func(a *archiveCall) error {
			if len(args) > 0 { // the default only finds the volume
				a.warnOfPart()
			}
			return fn(a)
		})(c, args)
	}
}
