// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/daemon/bugreport"
	"scoutfs/host/process"
)

const reportLimit = 2 * time.Minute

func newReportCommand() *cobra.Command {
	o := bugreport.Options{Version: version()}
	c := &cobra.Command{
		Use:   "report [--file-names] [FILE]",
		Short: "write one file for a bug report",
		Long: `Write the versions, health, options, counters, stacks and recent logs of all mounts of this
host to the new text file FILE, and print its name. The default is a file in $TMPDIR or /tmp,
and "-" is standard output. The command also works if a daemon hangs or nothing is mounted.
Only root gets the stacks and all logs.

The report hides keys and passwords, and without --file-names the names of users' files. It
does name hosts, addresses, devices and mount points. It quotes the errors of other programs,
such as fence agents, so read it before you publish it.`,
		Example: "  scoutfs report",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			// The working directory may be in a mount that hangs.
			path := filepath.Join(os.TempDir(), time.Now().Format("scoutfs-report-20060102-150405.000.txt"))
			if len(args) > 0 {
				path = args[0]
			}
			if path == "-" || process.IsChild() {
				return printReport(c, o)
			}
			f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return fmt.Errorf("failed to create '%s': %w", path, errors.Unwrap(err))
			}
			stdout := c.OutOrStdout()
			file := &output{w: f}
			c.SetOut(file)
			err = printReport(c, o)
			closeErr := f.Close()
			if err := cmp.Or(err, file.err, closeErr); err != nil {
				return fmt.Errorf("'%s' is incomplete: %w", path, err)
			}
			_, err = fmt.Fprintln(stdout, path)
			return err
		},
	}
	c.Flags().BoolVar(&o.FileNames, "file-names", false, "keep the names of files in logs and messages")
	addRunDirOption(c, &o.RunDir)
	return c
}

func printReport(c *cobra.Command, o bugreport.Options) error {
	if !inChild() {
		if err := bounded(c, reportLimit); !errors.Is(err, process.ErrNoChild) {
			return err
		}
	}
	bugreport.Write(c.OutOrStdout(), o)
	return nil
}
