// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"scoutfs/archive/objects"
	"scoutfs/base/text"
)

func newArchiveTestDestination() *cobra.Command {
	c := &cobra.Command{
		Use:   "test-destination [--wait TIME] ADDRESS",
		Short: "check that a directory, bucket or program works as a destination",
		Long: `Store, read, list and delete some objects at ADDRESS, and print the result of each check.
The command needs no volume. It writes about 90 MiB below new names scoutfs-test-*, removes
them, and leaves an archive at that address alone. The result "cold" means that an object
was stored and asked for, but not read back. A "warning" names a flaw with which the
archiver still works.

` + addressHelp,
		Example: "  scoutfs archive test-destination --wait 1h exec:tape",
		Args:    cobra.ExactArgs(1),
	}
	wait := c.Flags().String("wait", "0", "wait up to `TIME` for a cold object, and read it back")
	c.RunE = archiveRun(func(a *archiveCall) error {
		limit, err := text.ParseDuration(*wait)
		if err != nil {
			return usagef("%v", err)
		}
		return objects.Test(a.ctx, a.args[0], limit, func(check, result string, err error) {
			fields, line := map[string]string{"check": check, "result": result}, result
			if err != nil {
				fields["error"], line = err.Error(), result+": "+text.SafeLine(err.Error())
			}
			a.print(fields, "%-9s %s", check, line)
		})
	})
	return c
}
