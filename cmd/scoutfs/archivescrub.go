// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/base/text"
)

func newArchiveScrub() *cobra.Command {
	c := &cobra.Command{
		Use:   "scrub [--rate SIZE] [--after-loss] {MOUNT [PATH...] | PATH...}",
		Short: "compare online files with their copies, and heal them",
		Long: `Read all online files, or those at and below each PATH, and compare them with the
checksums of their copies. A file that differs or cannot be read is healed in place from a
good copy, and keeps its times. Its previous contents are kept in lost+found, and 'scoutfs
health' names the file until you remove them.

A file that has changed since its last copy cannot be checked in full. With --after-loss,
the scrub names each such file and marks it as damaged, so that it gets no new copy until
it is written again or accepted. Use that when the data device has lost much of its data.
Run 'scoutfs archive release' first, because a scrub fetches one file at a time.

Unless check_reads is off, a scrub also gives read checksums to files that lack them.`,
		Example: "  scoutfs archive scrub --rate 200M /mnt/archive",
		Args:    cobra.MinimumNArgs(1),
	}
	rate := c.Flags().String("rate", "0", "read `SIZE` bytes per second, instead of the policy's rate")
	afterLoss := c.Flags().Bool("after-loss", false, "name the files that cannot be checked, and mark them as damaged")
	c.RunE = onArchive(func(a *archiveCall) error {
		n, err := text.ParseRate(*rate)
		if err != nil {
			return usagef("%v", err)
		}
		o := archive.TaskOptions{Paths: a.paths(), Rate: n, AfterLoss: *afterLoss}
		r, err := a.Task(a.ctx, "scrub", o)
		return a.report("compared FILES, BYTES; healed "+plural(r.Objects, "file"))(r, err)
	})
	return c
}

func newArchiveAccept() *cobra.Command {
	return &cobra.Command{
		Use:   "accept PATH...",
		Short: "keep damaged files as they are",
		Long: `Take the present contents of the damaged files at and below each PATH for right. The command
first heals the parts that an earlier copy has. The files then get new copies, and their
earlier copies are deleted after keep_deleted. Look at the files first: they may have wrong
bytes, and nothing will report these again.`,
		Example: "  scoutfs archive accept /mnt/archive/logs/today.log",
		Args:    cobra.MinimumNArgs(1),
		RunE: onArchive(func(a *archiveCall) error {
			return a.report("accepted FILES, BYTES")(a.Accept(a.ctx, a.args))
		}),
	}
}

func newArchiveReadUnchecked() *cobra.Command {
	return &cobra.Command{
		Use:   "read-unchecked FILE",
		Short: "print what is left of a damaged file",
		Long: `Write the contents of FILE to standard output as the data device has them. Use it for a file
whose reads give EIO because its data is damaged and no copy is good. Blocks that are offline
or that the device cannot read become zeros, and the command then exits with 1.`,
		Example: "  scoutfs archive read-unchecked /mnt/archive/film.mov >/var/tmp/film.mov",
		Args:    cobra.ExactArgs(1),
		RunE: onArchive(func(a *archiveCall) error {
			out := a.c.OutOrStdout()
			if !isTerminal(out) {
				out = text.Unwrap(out)
			}
			return a.ReadUnchecked(a.ctx, a.args[0], out)
		}),
	}
}
