// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"scoutfs/query"
	du "scoutfs/query/usage"
)

func newDuCommand() *cobra.Command {
	o := du.Options{By: du.Dir}
	c := &cobra.Command{
		Use:   "du [--by KEY] [-d DEPTH] [--time TIME] [-h] [--json | --html FILE] [PATH... | META-DEVICE]",
		Short: "add up online and offline space by directory, owner, age or size",
		Long: `Add up the files at and below the paths. The command reads one consistent view from the
metadata device, so it needs root and does not disturb other mounts. A file with several
names counts once.

  ONLINE   bytes on the data device, including preallocated blocks that du(1) leaves out
  OFFLINE  bytes that are only in an archive
  SIZE     the sum of the sizes with their holes, as from du --apparent-size
  INODES   files, directories and links

--html writes a web page instead: a treemap of the largest directories, with all sums, the
largest files and the types of files of each. The page needs no network. It shows the
names of all users, so only its owner can read FILE.`,
		Example: `  scoutfs du -h -d 2 /mnt/archive/projects
  scoutfs du --by user --json /mnt/archive
  scoutfs du --html space.html /mnt/archive`,
		RunE: func(c *cobra.Command, paths []string) error {
			given := c.Flags().Changed
			file, _ := c.Flags().GetString("html")
			switch o.JSON = wantsJSON(c); {
			case given("html") && (file == "" || o.JSON || given("by")):
				return &usageError{"--html needs a file, and excludes --json and --by: the page has all sums"}
			case o.Depth < 0 || given("max-depth") && o.By != du.Dir:
				return &usageError{"--max-depth needs a number from 0 on, and is only for --by dir and --html"}
			case given("time") && o.By != du.Age && file == "":
				return &usageError{"--time is only for --by age and --html"}
			case file != "" && !given("max-depth"):
				o.Depth = du.PageDepth
			}
			if len(paths) <= 1 {
				path, err := argumentOrTarget(c, paths)
				if err != nil {
					return err
				}
				o.Path = path
			}
			return onQuery(c, paths, false, func(q *query.Query) error {
				switch file {
				case "":
					return du.Print(c.Context(), c.OutOrStdout(), q, o)
				case "-":
					return du.WritePage(c.Context(), c.OutOrStdout(), q, o)
				}
				return du.SavePage(c.Context(), file, q, o)
			})
		},
	}
	f := c.Flags()
	f.Var(&o.By, "by", "group by `KEY`: dir, user, group, project, age, size or state")
	f.IntVarP(&o.Depth, "max-depth", "d", 1, "list directories down to `DEPTH`; 12 is the default of --html")
	f.Var(&o.Time, "time", "count the age from `TIME`: mtime, atime or ctime")
	f.BoolVarP(&o.Human, "human-readable", "h", false, "print amounts of bytes with a unit")
	f.String("html", "", "write a web page to `FILE`, or to standard output for -")
	addJSONOption(c, "a JSON object on each line")
	return c
}
