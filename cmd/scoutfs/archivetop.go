// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/rivo/uniseg"
	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/activity"
	"scoutfs/archive/recall"
	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/host/owners"
)

// tableWidth is the width of the tables of top and log, in columns.
const tableWidth = 80

func newArchiveTop() *cobra.Command {
	c := &cobra.Command{
		Use: "top [-d SECONDS] [-n COUNT] [MOUNT]", Short: "show the transfers of all hosts, and who waits",
		Long: `Show each recall, copy, verification and repack that is running on any host, with the file
that is in work, and what it waits for. Those for which users wait come first. USER is the
user who has asked for a transfer, or else the owner of its file. Users other than root see
only their own files and requests.

On a terminal the table is renewed until you press Ctrl-C. Otherwise it is printed once.`,
		Example: "  scoutfs archive top /mnt/archive",
		Args:    cobra.MaximumNArgs(1),
	}
	delay := c.Flags().Float64P("delay", "d", 1, "wait `SECONDS` between two tables")
	count := c.Flags().UintP("iterations", "n", 0, "exit after `COUNT` tables, or never for 0")
	c.RunE = onFiles(func(a *archiveCall) error {
		if !(*delay >= 0.1 && *delay <= 86400) {
			return usagef("option '--delay' takes seconds from 0.1 to 86400")
		}
		if len(c.Flags().Args()) > 0 {
			a.warnOfPart()
		}
		if !c.Flags().Changed("iterations") && !isTerminal(c.OutOrStdout()) {
			*count = 1
		}
		for shown := uint(1); ; shown++ {
			now, err := a.files.Top(a.ctx)
			if err == nil {
				err = a.printActivity(now, *count != 1)
			}
			if a.ctx.Err() != nil {
				return nil
			}
			if err != nil || shown == *count {
				return err
			}
			if !syncs.Sleep(a.ctx, time.Duration(*delay*float64(time.Second))) {
				return nil
			}
		}
	})
	return c
}

func (a *archiveCall) printActivity(now *archive.Activity, isRepeated bool) error {
	w := a.c.OutOrStdout()
	if wantsJSON(a.c) {
		return printJSON(w, now)
	}
	page := describeActivity(now, max(columnsOf(w), tableWidth))
	if rows, columns := windowOf(w); isRepeated && rows > 1 {
		w = text.Unwrap(w)
		page = "\x1b[H\x1b[2J" + clip(page, rows-1, columns)
	}
	_, err := io.WriteString(w, page)
	return err
}

func describeActivity(now *archive.Activity, width int) string {
	const row = "%-7s %-11s %-12s %-10s %9s %9s %9s %6s\n"
	var page strings.Builder
	page.WriteString(fold(now.Time.Local().Format(time.TimeOnly)+"  "+sumUpActivity(now), width, "  "))
	if len(now.Transfers) > 0 {
		fmt.Fprintf(&page, row, "KIND", "HOST", "DESTINATION", "USER", "DONE", "SIZE", "RATE/S", "LEFT")
	}
	for _, t := range now.Transfers {
		left := "-"
		if t.SecondsLeft > 0 {
			left = shortDuration(float64(t.SecondsLeft - 1))
		}
		done, size, rate := "-", "-", "-" // a transfer that has not begun may not know its size
		if t.Bytes > 0 {
			done = text.Size(t.BytesDone)
			size = text.Size(t.Bytes)
			rate = text.Size(t.Rate)
		}
		host, _, _ := strings.Cut(t.Host, ".")
		user := userName(cmp.Or(t.User, t.Owner))
		fmt.Fprintf(&page, row, t.Kind, cell(host, 11), cell(t.Destination, 12), cell(user, 10), done, size, rate, left)
		page.WriteString(fold("  "+describeSubject(&t, width-2), width, "  "))
	}
	return page.String()
}

// sumUpActivity is the first line of top.
func sumUpActivity(now *archive.Activity) string {
	var rate, waiting, paused, failing int64
	transfers, isAllPaused := int64(now.More), false
	for _, t := range now.Transfers {
		switch {
		case !t.IsObstacle():
			transfers++
			rate += t.Rate
			if t.WaitsFor != "" {
				waiting++
			}
		case t.WaitsFor == activity.ForDestination:
			failing++
		case t.Destination == "":
			isAllPaused = true
		default:
			paused++
		}
	}
	var obstacles []string
	if isAllPaused {
		obstacles = append(obstacles, "copies paused")
	} else if paused > 0 {
		obstacles = append(obstacles, plural(paused, "destination")+" paused")
	}
	if failing > 0 {
		obstacles = append(obstacles, plural(failing, "destination")+" failing")
	}
	parts := []string{plural(transfers, "transfer")}
	if waiting > 0 || len(obstacles) == 0 {
		parts = append(parts, fmt.Sprintf("%d waiting", waiting))
	}
	parts = append(parts, obstacles...)
	return strings.Join(append(parts, text.Size(rate)+"/s"), ", ")
}

// describeSubject says which files a transfer has, and what it waits for.
func describeSubject(t *archive.Transfer, width int) string {
	var notes []string
	switch {
	case t.Path == "" && t.Request != "":
		notes = append(notes, plural(t.Files, "file")+" "+cmp.Or(recall.Purpose(t.Request), "of request "+t.Request))
	case t.Files > 1 && t.FilesDone > 0:
		notes = append(notes, fmt.Sprintf("%d of %d files done", t.FilesDone, t.Files))
	case t.Files > 1 || t.Files == 1 && t.Path == "":
		notes = append(notes, plural(t.Files, "file"))
	}
	if t.WaitsFor != "" {
		notes = append(notes, "waits for "+t.WaitsFor)
	}
	note := strings.Join(notes, ", ")
	switch {
	case t.Path == "":
		return note
	case note == "":
		return pathEnd(t.Path, width)
	}
	return pathEnd(t.Path, width-len(note)-3) + " (" + note + ")"
}

// describeTransfer is a line of status.
func describeTransfer(t *archive.Transfer) string {
	line := t.Kind
	if t.Destination != "" {
		line += " (" + t.Destination + ")"
	}
	if t.User != nil {
		line += " for user " + userName(t.User)
	}
	if t.Bytes > 0 {
		line += fmt.Sprintf(", %s of %s", text.Size(t.BytesDone), text.Size(t.Bytes))
	}
	return line + ": " + describeSubject(t, math.MaxInt)
}

// userName returns the number of a user that this host does not know, and "-" for nil.
func userName(uid *uint32) string {
	if uid == nil {
		return "-"
	}
	return cmp.Or(owners.Users.Name(*uid), fmt.Sprint(*uid))
}

// cell cuts the end off a name that is too wide for its column.
func cell(name string, width int) string {
	name = text.SafeName(cmp.Or(name, "-"))
	if runes := []rune(name); len(runes) > width {
		return string(runes[:width-1]) + "+"
	}
	return name
}

// pathEnd cuts the start off a path that is too wide.
func pathEnd(path string, width int) string {
	path = text.SafeName(path)
	if uniseg.StringWidth(path) <= width {
		return path
	}
	runes := []rune(path)
	runes = runes[max(0, len(runes)-max(width, 0)):]
	for len(runes) > 1 && uniseg.StringWidth(string(runes)) > width-3 {
		runes = runes[1:]
	}
	return "..." + string(runes)
}

func newArchivePause() *cobra.Command {
	c := &cobra.Command{
		Use:   "pause [--destination NAME] [--for TIME] MOUNT",
		Short: "stop the copies and the maintenance on all hosts", Args: cobra.ExactArgs(1),
		Long: `Make all agents stop their copies and their maintenance within seconds. Recalls and releases
go on. An object that was being written is written again after the pause.

A pause of one destination stops its copies and its dumps. The tasks verify, drill and repack
need all destinations, and wait too. Commands such as 'run --now' and 'verify' ignore a pause.`,
		Example: "  scoutfs archive pause --destination copy2 --for 4h /mnt/archive",
	}
	destination := c.Flags().String("destination", "", "pause only the destination `NAME`")
	length := c.Flags().String("for", "", "resume after `TIME`, such as 90m or 2d")
	c.RunE = onArchive(func(a *archiveCall) error {
		p := archive.Pause{Destination: *destination}
		if c.Flags().Changed("for") {
			d, err := text.ParseDuration(*length)
			if err != nil || d <= 0 {
				return usagef("option '--for' takes a time such as 90m or 2d")
			}
			p.Until = time.Now().Add(d)
		}
		if err := a.refusePart(); err != nil {
			return err
		}
		if err := a.Pause(p); err != nil {
			return err
		}
		return a.printPauses()
	})
	return c
}

func newArchiveResume() *cobra.Command {
	c := &cobra.Command{
		Use: "resume [--destination NAME] MOUNT", Short: "end a pause", Args: cobra.ExactArgs(1),
		Example: "  scoutfs archive resume /mnt/archive",
	}
	destination := c.Flags().String("destination", "", "end only the pause of the destination `NAME`")
	c.RunE = onWholeVolume(func(a *archiveCall) error {
		if err := a.Resume(*destination); err != nil {
			return err
		}
		return a.printPauses()
	})
	return c
}

func (a *archiveCall) printPauses() error {
	pauses, err := a.Pauses()
	if err != nil {
		return err
	}
	var lines []string
	for _, p := range pauses {
		lines = append(lines, p.String())
	}
	page := fold(cmp.Or(strings.Join(lines, "\n"), "nothing is paused"), foldWidth(a.c.OutOrStdout()), "  ")
	a.print(map[string]any{"pauses": append([]archive.Pause{}, pauses...)}, "%s", strings.TrimSuffix(page, "\n"))
	return nil
}
