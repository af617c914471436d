// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/query"
	"scoutfs/query/export"
	"scoutfs/query/find"
)

func newFindCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "find [PATH...] [EXPRESSION] [--json]",
		Short: "search files like find(1), but from the metadata device; needs root",
		Long:  find.Help,
		Example: `  scoutfs find /mnt/archive -type f -size +1G -mtime +90 -printf '%s %u %p\n'
  scoutfs find /mnt/archive/projects -state pending,damaged --json | jq -r .path
  scoutfs find /mnt/archive -state released ! -destination tape -print0 >paths`,
		DisableFlagParsing: true,
		RunE:               runFind,
	}
	addJSONOption(c, "the objects of 'scoutfs export' in place of paths")
	return c
}

func runFind(c *cobra.Command, args []string) error {
	o := find.Options{Now: time.Now(), UTF8: find.IsUTF8Locale(), Quote: isTerminal(c.OutOrStdout())}
	line, err := find.Parse(args, o)
	switch {
	case err != nil:
		return &usageError{err.Error()}
	case line.Help == "usage":
		fmt.Fprintf(c.OutOrStdout(), "Usage: %s\n", c.UseLine())
		return nil
	case line.Help != "":
		return c.Help()
	}
	if len(line.Paths) == 0 && slices.Contains(args, "-print0") {
		// The output is for a command such as rm, which must not get a whole volume by a guess.
		line.Paths = []string{pathOrWorkDir(c)}
	}
	return onQuery(c, line.Paths, true, func(q *query.Query) error {
		return line.Run(c.Context(), q, text.Unwrap(c.OutOrStdout()))
	})
}

func newExportCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "export [--format json|parquet] [-o FILE] [PATH...]",
		Short: "write a table of all files as JSON lines or Parquet; needs root",
		Long:  export.Help,
		Example: `  scoutfs export -o files.parquet /mnt/archive
  scoutfs export /mnt/archive/projects | jq -r 'select(.offline_bytes > 0) | .path'`,
		RunE: runExport,
	}
	c.Flags().String("format", "", "`FORMAT` of the table; default parquet for a FILE with that suffix, otherwise json")
	c.Flags().StringP("output", "o", "", "write to `FILE` instead of the standard output")
	return c
}

func runExport(c *cobra.Command, paths []string) error {
	name, file := c.Flags().Lookup("format").Value.String(), c.Flags().Lookup("output").Value.String()
	write, ok := export.FormatOf(name, file)
	isStdout := file == "" || file == "-"
	switch {
	case !ok:
		return usagef("unknown format %q: use json or parquet", name)
	case name == "parquet" && isStdout && isTerminal(c.OutOrStdout()):
		return usagef("Parquet is not text: give a file with -o")
	}
	return onQuery(c, paths, isStdout, func(q *query.Query) error {
		if isStdout {
			return write(c.Context(), q, text.Unwrap(c.OutOrStdout()))
		}
		return export.ToFile(file, func(w io.Writer) error { return write(c.Context(), q, w) })
	})
}
