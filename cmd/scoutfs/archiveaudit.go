// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/base/text"
	"scoutfs/client/quota"
	"scoutfs/host/owners"
)

var shortfallTexts = map[inode.Shortfall]string{
	inode.NoCopy:      "the destination has no copy yet",
	inode.OnlyOrigin:  "only the source of an import has the data",
	inode.OldCopy:     "the file has changed since its copy",
	inode.MixedCopy:   "the file was overwritten during its copy",
	inode.BadCopy:     "a read has found the copy wrong or gone",
	inode.NotReadBack: "the copy was not read back yet",
	inode.FailedRead:  "the last verification could not read the copy",
	inode.BadData:     "the online data is damaged",
	inode.LostObject:  "the object of the copy is gone or too short",
	inode.Unavailable: "the volume cannot rely on the destination now",
	inode.SameMedium:  "two copies are on one medium, and count as one",
	inode.Unexamined:  "the inode or its path cannot be read",
}

func newArchiveAudit() *cobra.Command {
	c := &cobra.Command{
		Use: "audit [--by OWNER] [PATH...]", Short: "check that all files have their good copies",
		Long: `Check that each file at and below each PATH has the copies that its rule asks for: verified,
of its present data, on different media, and in objects that the destinations still list.
Print each exception, and then the sums and the oldest verification. The command reads no
copy. It exits with 0 only if it has looked at all files and has found no exception.

With --by, check nothing, and print the bytes that each project, user or group has stored in
each destination. These are the bytes of the copies that the present files record, before
compression and without holes. Hard links and shared copies count once. Deleted files and
replaced versions do not count.`,
		Example: `  scoutfs archive audit /mnt/archive/physics
  scoutfs archive audit --by project /mnt/archive`,
	}
	by := c.Flags().String("by", "", "print the stored bytes of each `OWNER`: project, user or group")
	c.RunE = onArchive(func(a *archiveCall) error {
		if !c.Flags().Changed("by") {
			return a.printAudit()
		}
		if err := checkWords("by", []string{*by}, policy.Owners); err != nil {
			return err
		}
		return a.printBill(*by)
	})
	return c
}

func (a *archiveCall) printAudit() error {
	out, asJSON := bufio.NewWriterSize(a.c.OutOrStdout(), 256<<10), wantsJSON(a.c)
	census, err := a.Audit(a.ctx, a.args, func(e *archive.Exception) error {
		if out.Available() < 128<<10 { // the writer below checks each write for whole characters
			_ = out.Flush() // the next write returns the error
		}
		if asJSON {
			return printJSON(out, e)
		}
		line := fmt.Sprintf("%-11s  %-11s  %s", e.Reason, cmp.Or(strings.Join(e.Destinations, ","), "-"),
			text.SafeName(e.Path)+text.SafeLine(e.Detail))
		_, err := fmt.Fprintln(out, strings.TrimRight(line, " "))
		return err
	})
	switch {
	case err != nil:
	case asJSON:
		err = printJSON(out, census)
	default:
		err = printCensus(out, census)
	}
	flushErr := out.Flush()
	if err = cmp.Or(err, flushErr); err == nil && !census.IsGood {
		return &exitError{code: exitFailure}
	}
	return err
}

func printCensus(w io.Writer, c *archive.Census) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(name string, files, bytes int64, rest string) {
		fmt.Fprintf(table, "%s\t%9d  %9s%s\n", name, files, text.Size(bytes), rest)
	}
	if !c.IsGood {
		fmt.Fprintln(w)
	}
	fmt.Fprintf(table, "\t%9s  %9s  OLDEST VERIFICATION\n", "FILES", "BYTES")
	row("all files", c.Files, c.Bytes, "")
	row("without data", c.Empty.Files, c.Empty.Bytes, "")
	row("no_archive", c.Excluded.Files, c.Excluded.Bytes, "")
	for n, t := range slices.Backward(c.Independent) {
		if t.Files > 0 {
			row(text.Counted(n, "independent copy", "independent copies"), t.Files, t.Bytes, "")
		}
	}
	for _, d := range c.Destinations {
		oldest := ""
		if d.Files > 0 {
			oldest = "  " + d.Oldest.Format(time.DateTime)
		}
		if d.Files > 0 && d.TrustsUploads {
			oldest += " or upload"
		}
		row("good in "+d.Destination, d.Files, d.Bytes, oldest)
	}
	fmt.Fprintln(table)
	for _, why := range slices.Sorted(maps.Keys(c.Exceptions)) {
		fmt.Fprintf(table, "%s\t%s\t%s\n", why, plural(c.Exceptions[why], "file"), shortfallTexts[why])
	}
	verdict := "FAILED: not every file is known to have the copies that its rule asks for."
	if c.IsGood {
		verdict = "OK: every file has the copies that its rule asks for."
	}
	fmt.Fprintln(table, verdict)
	return table.Flush()
}

func (a *archiveCall) printBill(by string) error {
	shares, err := a.Bill(a.ctx, a.args, by)
	if err != nil {
		return err
	}
	nameOf, err := a.ownerNames(by)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(a.c.OutOrStdout(), 0, 0, 2, ' ', 0)
	if !wantsJSON(a.c) {
		fmt.Fprintf(table, "%s\tDESTINATION\t%9s\t%9s\tNAME\n", strings.ToUpper(by), "COPIES", "BYTES")
	}
	for _, s := range shares {
		name := nameOf(s.Owner)
		if !wantsJSON(a.c) {
			fmt.Fprintf(table, "%d\t%s\t%9d\t%9s\t%s\n", s.Owner, s.Destination, s.Files, text.Size(s.Bytes),
				text.SafeName(cmp.Or(name, "-")))
			continue
		}
		line := map[string]any{
			by: s.Owner, "name": name, "destination": s.Destination, "copies": s.Files, "bytes": s.Bytes,
		}
		if raw := notText([]byte(name)); raw != nil {
			line["name_base64"] = raw
		}
		a.print(line, "")
	}
	return table.Flush()
}

// ownerNames returns what gives the directory of a project, the name of a user or a group, or "".
func (a *archiveCall) ownerNames(by string) (func(id uint64) string, error) {
	switch by {
	case "user":
		return func(id uint64) string { return owners.Users.Name(uint32(id)) }, nil
	case "group":
		return func(id uint64) string { return owners.Groups.Name(uint32(id)) }, nil
	}
	list, err := quota.List(a.Env.Projects)
	dirs := make(map[uint64]string)
	for _, p := range slices.Backward(list) {
		if p.Path != "" {
			dirs[p.Project] = filepath.Join(a.Env.Volume.Dir(), p.Path)
		}
	}
	return func(id uint64) string { return dirs[id] }, err
}
