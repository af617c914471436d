// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rivo/uniseg"
	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/activity"
	"scoutfs/base/text"
	"scoutfs/host/owners"
)

var logGroupings = []string{"month", "user", "group", "project", "destination"}

func newArchiveLog() *cobra.Command {
	c := &cobra.Command{
		Use:   "log [--since TIME] [--until TIME] [--user USER] [--kind KIND] [--by FIELD] [PATH]",
		Short: "show the audit log of recalls, releases and copies", Args: cobra.MaximumNArgs(1),
		Long: `Print the audit log of all hosts, the oldest event first: the time, the kind, the user, the
cause, the bytes, and the file or the destination. The user is the one who has asked for the
event, or else the owner of its file. With a PATH below the mount point, print only the
events of the files that were at or below it.

The kinds are:
` + strings.Join(archive.EventKinds, ", ") + `.

With --by, print the sums for each month, user, group, project or destination instead, or for
several of them. The group and the project are those that the file had then.

A day or a month, such as 2026-03-31, today or 2026-03, is included both by --since and by
--until. If no event can match the query, the command says why and fails.

` + timeHelp,
		Example: `  scoutfs archive log --since yesterday --kind recall /mnt/archive/projects
  scoutfs archive log --since 2026-03 --until 2026-03 --by project /mnt/archive`,
	}
	var q archive.LogQuery
	since := addTimeOption(c, "since", "leave out the events before `TIME`")
	c.Flags().Func("until", "leave out the events after `TIME`", func(value string) (err error) {
		q.Until, err = text.ParseEnd(value, time.Now())
		return err
	})
	user := c.Flags().String("user", "", "only the events of `USER`, a name or a number")
	c.Flags().StringSliceVar(&q.Kinds, "kind", nil, "only the events of `KIND`, or of several with commas")
	c.Flags().StringVar(&q.Destination, "destination", "", "only the events of the destination `NAME`")
	by := c.Flags().StringSlice("by", nil, "add the events up by `FIELD`: "+strings.Join(logGroupings, ", "))
	c.RunE = onArchive(func(a *archiveCall) (err error) {
		if err := checkWords("kind", q.Kinds, archive.EventKinds); err != nil {
			return err
		}
		if err := checkWords("by", *by, logGroupings); err != nil {
			return err
		}
		if c.Flags().Changed("user") {
			if q.User, err = parseUser(*user); err != nil {
				return err
			}
		}
		q.Since = *since
		if !q.Until.IsZero() && !q.Since.Before(q.Until) {
			return usagef("--since %s is not before --until %s: give the earlier time to --since",
				q.Since.Local().Format(time.DateTime), q.Until.Local().Format(time.DateTime))
		}
		if paths := a.paths(); len(paths) > 0 && len(c.Flags().Args()) > 0 {
			q.Path = paths[0]
		}
		return a.printLog(q, *by)
	})
	return c
}

func checkWords(option string, given, known []string) error {
	for _, word := range given {
		if !slices.Contains(known, word) {
			return usagef("option '--%s' takes %s, and not '%s'", option, strings.Join(known, ", "), word)
		}
	}
	return nil
}

func parseUser(name string) (*uint32, error) {
	if n, err := strconv.ParseUint(name, 10, 32); err == nil {
		return new(uint32(n)), nil
	}
	if uid, ok := owners.Users.ID(name); ok {
		return &uid, nil
	}
	return nil, usagef("this host knows no user '%s': give the user's number", name)
}

func (a *archiveCall) printLog(q archive.LogQuery, by []string) (err error) {
	out := bufio.NewWriterSize(a.c.OutOrStdout(), 256<<10)
	var lost int64
	if len(by) > 0 {
		var sums []archive.LogSum
		sums, lost, err = a.SumLog(a.ctx, q, by)
		if len(sums) == 0 && err == nil {
			err = a.ExplainNoEvents(a.ctx, q, true)
		}
		if err == nil {
			err = printSums(out, sums, by, wantsJSON(a.c))
		}
	} else {
		width := columnsOf(a.c.OutOrStdout())
		if !isTerminal(a.c.OutOrStdout()) {
			width = math.MaxInt
		}
		isEmpty := true
		lost, err = a.Log(a.ctx, q, func(e *archive.Event) error {
			isEmpty = false
			// The writer below checks each write for whole characters.
			if out.Available() < 64<<10 {
				if err := out.Flush(); err != nil {
					return err
				}
			}
			if wantsJSON(a.c) {
				return printJSON(out, e)
			}
			_, err := io.WriteString(out, describeEvent(e, width))
			return err
		})
		if isEmpty && err == nil {
			err = a.ExplainNoEvents(a.ctx, q, false)
		}
	}
	flushErr := out.Flush() // the events before a failure are printed too
	err = cmp.Or(err, flushErr)
	for _, path := range a.DamagedLogFiles() {
		fmt.Fprintf(a.c.ErrOrStderr(), "warning: a file of the log is damaged, so its events may be wrong or "+
			"missing: %s\n", text.SafeName(path))
	}
	if lost > 0 {
		fmt.Fprintf(a.c.ErrOrStderr(), "warning: the log lacks %s of this time, which were damaged or could not be "+
			"written\n", plural(lost, "line"))
	}
	if err != nil {
		return err
	}
	cut, err := a.LogCut(q)
	if !cut.IsZero() {
		fmt.Fprintf(a.c.ErrOrStderr(), "warning: the size limit has removed events up to %s from the log: see "+
			"size under [log] in the policy\n", cut.Local().Format(time.DateTime))
	}
	return err
}

// describeEvent puts a path that does not fit into the width on a line of its own.
func describeEvent(e *archive.Event, width int) string {
	line := fmt.Sprintf("%s  %-8s %-8s %-9s %9s", e.Time.Local().Format(time.DateTime), e.Kind,
		text.SafeName(userName(e.Account())), cmp.Or(e.Cause, "-"), text.Size(e.Bytes))
	subject := text.SafeName(e.Path)
	switch {
	case e.Kind == activity.Hold || e.Kind == activity.Lift:
		if !e.Until.IsZero() {
			subject += " until " + e.Until.Local().Format(time.DateTime)
		}
		if e.Reason != "" {
			subject += ": " + text.SafeLine(e.Reason)
		}
	case e.Path != "" && e.Kind != activity.Verify:
	case e.Ino != 0 && e.Kind != activity.Verify:
		subject = fmt.Sprint("inode ", e.Ino)
	case e.Kind == activity.Policy:
		subject = describeEdit(e)
	case e.Kind == activity.Pause || e.Kind == activity.Resume:
		subject = cmp.Or(e.Destination, "all destinations")
		if !e.Until.IsZero() {
			subject += " until " + e.Until.Local().Format(time.DateTime)
		}
	case e.Failed > 0:
		subject = fmt.Sprintf("%s, %d FAILED", e.Destination, e.Failed)
	case e.Files > 0:
		subject = e.Destination + ", " + plural(e.Files, "file")
	default:
		subject = e.Destination
	}
	if e.Kind == activity.Verify && e.Path != "" {
		subject += " of " + text.SafeName(e.Path)
	}
	if len(line)+2+uniseg.StringWidth(subject) > width {
		line += "\n"
	}
	return line + "  " + subject + "\n"
}

// describeEdit shows the first few lines that an edit of the policy has changed.
func describeEdit(e *archive.Event) string {
	const shown = 4
	var changes []string
	for _, line := range e.Removed {
		changes = append(changes, "- "+text.SafeLine(line))
	}
	for _, line := range e.Added {
		changes = append(changes, "+ "+text.SafeLine(line))
	}
	if more := len(changes) - shown; more > 0 {
		changes = append(changes[:shown], fmt.Sprintf("%d more in --json", more))
	}
	return cmp.Or(strings.Join(changes, "; "), "the order or the spacing of lines")
}

func printSums(w io.Writer, sums []archive.LogSum, by []string, asJSON bool) error {
	if asJSON {
		for _, s := range sums {
			if err := printJSON(w, s); err != nil {
				return err
			}
		}
		return nil
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	printRow := func(groups []string, rest ...any) {
		for i, name := range logGroupings {
			if slices.Contains(by, name) {
				fmt.Fprint(table, text.SafeName(cmp.Or(groups[i], "-")), "\t")
			}
		}
		fmt.Fprintf(table, "%s\t%9v\t%9s\n", rest...)
	}
	printRow([]string{"MONTH", "USER", "GROUP", "PROJECT", "DESTINATION"}, "KIND", "FILES", "BYTES")
	for _, s := range sums {
		var group, project string
		if s.Group != nil {
			group = cmp.Or(owners.Groups.Name(*s.Group), fmt.Sprint(*s.Group))
		}
		if s.Project != 0 {
			project = fmt.Sprint(s.Project)
		}
		printRow([]string{s.Month, userName(s.User), group, project, s.Destination}, s.Kind, s.Files,
			text.Size(s.Bytes))
	}
	return table.Flush()
}
