// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/query"
)

func newFreePreallocCommand() *cobra.Command {
	var o query.FreeOptions
	c := &cobra.Command{
		Use:   "free-prealloc [-n] [--all] [--json] [PATH...]",
		Short: "free the blocks that preallocation has left behind the ends of files",
		Long: `The original, releases up to 0.4 and mounts with a data_prealloc option give a growing file
more blocks than it needs. This command frees them in the files at and below the paths,
while the volume is in use. It needs root, and changes no data, time or data version. You
can interrupt and repeat it.

Blocks from 'fallocate --keep-size' stay if there are 8 MiB or more of them, or at least as
many as the file has data. A smaller rest looks like that of a write, and is freed too.`,
		Example: `  scoutfs free-prealloc -n /mnt/archive
  scoutfs free-prealloc /mnt/archive`,
		RunE: func(c *cobra.Command, paths []string) error {
			return onQuery(c, paths, false, func(q *query.Query) error {
				sum, err := q.FreePreallocated(c.Context(), o)
				if err != nil {
					return err
				}
				if wantsJSON(c) {
					return printJSON(c.OutOrStdout(), sum)
				}
				return printFreed(c.OutOrStdout(), sum, o.DryRun)
			})
		},
	}
	c.Flags().BoolVarP(&o.DryRun, "dry-run", "n", false, "only say how much would be freed")
	c.Flags().BoolVar(&o.All, "all", false, "also free the blocks from 'fallocate --keep-size'")
	addJSONOption(c, "a JSON object")
	return c
}

func printFreed(w io.Writer, sum query.Freed, isDryRun bool) error {
	verb := "freed"
	if isDryRun {
		verb = "would free"
	}
	lines := fmt.Sprintf("%s %s in %s\n", verb, text.Size(sum.Bytes), plural(int64(sum.Files), "file"))
	if sum.Kept > 0 {
		lines += fmt.Sprintf("%s stay, since programs may have asked for them: --all frees them too\n",
			text.Size(sum.Kept))
	}
	if sum.Skipped > 0 {
		lines += fmt.Sprintf("%s stay in files that have just changed or are attached: run the command again later\n",
			text.Size(sum.Skipped))
	}
	_, err := io.WriteString(w, lines)
	return err
}
