// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/base/text"
)

func newArchiveImport() *cobra.Command {
	c := &cobra.Command{
		Use:   "import [--dry-run] [--delete] [--exclude PATTERN]... [--tar | --list FILE] SOURCE DIR",
		Short: "show the files of other storage in the volume, without copying them", Args: cobra.ExactArgs(2),
		Long: `Make the files of SOURCE appear below DIR as offline files, and add SOURCE to the policy.
SOURCE is a directory, s3://BUCKET/PREFIX or exec:NAME, and is never written. Reads recall
from it until the agents have copied the files to their destinations. 'scoutfs archive
status' says when it can be switched off.

A later run adds and replaces what has changed at the source, but no data that a user has
changed, and names what has vanished there. If the command is interrupted, run it again.

A PATTERN without a slash matches a name at any depth, and one with a slash matches a path
below DIR or SOURCE. It may have *, ?, [a-z] and **, and covers all entries of a directory.

A list has a JSON object on each line, or is CSV with a header. Its main fields are path,
size, key, offset, mtime, mode, uid, gid and sha256: see lists.md in the manual.`,
		Example: `  scoutfs archive import /mnt/old-nas /mnt/archive/old
  scoutfs archive import --list catalog.csv exec:hpss /mnt/archive/hpss`,
	}
	var q archive.ImportOptions
	c.Flags().BoolVarP(&q.DryRun, "dry-run", "n", false, "only count the files, and report what is wrong")
	c.Flags().BoolVar(&q.Again, "again", false, "also add imported files that were removed or renamed since")
	c.Flags().BoolVar(&q.Tar, "tar", false, "import the members of the tar files in SOURCE")
	c.Flags().BoolVar(&q.TarDirs, "tar-dirs", false, "like --tar, with a directory for each tar file")
	c.Flags().BoolVar(&q.Delete, "delete", false, "remove untouched files that have vanished at the source")
	c.Flags().BoolVar(&q.DeleteAbsent, "delete-absent", false, "like --delete, also for what reconcile calls absent")
	c.Flags().StringArrayVar(&q.Exclude, "exclude", nil, "leave out what matches `PATTERN`")
	c.Flags().StringArrayVar(&q.Take, "take", nil, "replace or remove what matches `PATTERN`, even a user's data")
	c.Flags().BoolVarP(&q.OneFileSystem, "one-file-system", "x", false, "leave out other file systems below SOURCE")
	c.Flags().BoolVar(&q.IgnoreCtime, "ignore-ctime", false, "take the same size and mtime for the same data")
	c.Flags().BoolVar(&q.Metadata, "metadata", false, "take the times, modes and owners of rclone and s3fs")
	list := c.Flags().String("list", "", "import the files that `FILE` describes; - is standard input")
	c.RunE = archiveRun(func(a *archiveCall) error {
		switch {
		case !c.Flags().Changed("list"):
		case q.Tar || q.TarDirs:
			return usagef("--tar and --list exclude each other")
		case *list == "-":
			q.List = c.InOrStdin()
		default:
			f, err := os.Open(*list)
			if err != nil {
				return err
			}
			defer f.Close()
			q.List = f
		}
		return a.importFiles(q)
	})
	return c
}

func (a *archiveCall) importFiles(q archive.ImportOptions) (err error) {
	q.Address = a.args[0]
	q.Dir = a.args[1]
	if q.Address == "" || q.Dir == "" {
		return usagef("SOURCE and DIR must not be empty")
	}
	if a.Archive, err = archive.Open(q.Dir, a.options); err != nil {
		return err
	}
	defer a.Close()
	if a.options.Meter.IsShown {
		q.Progress = func() {} // the line of progress replaces the lines in the log
	}
	debug.SetGCPercent(400) // the heap is small, and does not grow with the files
	r, err := a.Import(a.ctx, q)
	if err != nil {
		return err
	}
	verb := "imported"
	if q.DryRun {
		verb = "would import"
	}
	var more string
	for i, n := range []int64{r.Updated, r.Vanished, r.Removed, r.Excluded} {
		if n > 0 {
			more += fmt.Sprintf(", %d %s", n, []string{"updated", "vanished", "removed", "excluded"}[i])
		}
	}
	a.print(r, "%s %s, %s, from source %s; %d replaced, %d unchanged, %d skipped%s", verb, plural(r.Files, "file"),
		text.Size(r.Bytes), r.Source, r.Replaced, r.Unchanged, r.Skipped, more)
	return failures(archive.Report{Failed: r.Failed, Error: r.Error}, nil)
}
