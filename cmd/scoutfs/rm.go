// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"

	"github.com/spf13/cobra"

	"scoutfs/client/trees"
)

func newRmCommand() *cobra.Command {
	var o trees.RemoveOptions
	c := &cobra.Command{
		Use:   "rm [-r] [-f] [OPTION...] PATH...",
		Short: "remove trees, many files at a time",
		Long: `Remove files and trees like rm(1), with the same rights. On a volume, one request removes
thousands of files. Files that the kernel has in its cache are removed one by one, and so
are all files with -v or -i. The space becomes free in the background.`,
		Example: "  scoutfs rm -r /mnt/archive/run17",
		RunE: func(c *cobra.Command, paths []string) error {
			if len(paths) == 0 && !o.Force {
				return usagef("name a path to remove")
			}
			out := observe(c, func(path, _ string, isDir bool) string {
				if isDir {
					return "removed directory '" + path + "'"
				}
				return "removed '" + path + "'"
			})
			o.Verbose = out.line != nil
			o.AskIfProtected = !o.Force && isTerminal(os.Stdin)
			trees.Remove(paths, o, out)
			return out.end(nil, exitFailure)
		},
	}
	force := func(on bool) {
		o.Force = on
		o.Interactive = !on
	}
	onFlag(c, "force", "f", "ignore missing files, and never ask", func() { force(true) })
	onFlag(c, "interactive", "i", "ask before each removal", func() { force(false) })
	c.Flags().BoolVarP(&o.EmptyDirs, "dir", "d", false, "remove empty directories")
	c.Flags().BoolVar(&o.OneFileSystem, "one-file-system", false, "leave what is on other file systems")
	addRecursive(c, &o.Recursive, "remove")
	addTreeOptions(c)
	refuseH(c)
	return c
}
