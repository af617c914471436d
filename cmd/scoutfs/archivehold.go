// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/base/text"
)

func newArchiveHold() *cobra.Command {
	c := &cobra.Command{
		Use:   "hold [--until DATE] [--reason TEXT] [--lift | --list] PATH",
		Short: "keep a tree and all its versions as they are", Args: cobra.ExactArgs(1),
		Long: `While a hold stands, nothing at or below PATH can be changed, added, renamed or
removed, and no repack or purge erases a deleted file or an earlier version of
that tree. The files can still be read, copied, released and recalled.

Without --until, a hold stands until root lifts it. Repeat the command to
extend a hold. The log records each change, and a restore brings holds back.

A hold does not stop writes to the devices or to a destination.`,
		Example: `  scoutfs archive hold --reason "case 27-114" /mnt/archive/smith/trial
  scoutfs archive hold --list /mnt/archive
  scoutfs archive hold --lift /mnt/archive/smith/trial`,
	}
	until := c.Flags().String("until", "", "end after `DATE`, such as 2030-12-31")
	reason := c.Flags().String("reason", "", "record `TEXT` as the reason")
	lift := c.Flags().Bool("lift", false, "end the hold of PATH")
	list := c.Flags().Bool("list", false, "print the holds at, below and above PATH")
	run := onArchive(func(a *archiveCall) error {
		switch {
		case *list:
			return a.printHolds()
		case *lift:
			return a.lift()
		}
		return a.hold(*until, *reason)
	})
	c.RunE = func(c *cobra.Command, args []string) error {
		hasTerms := c.Flags().Changed("until") || c.Flags().Changed("reason")
		if *lift && *list || hasTerms && (*lift || *list) {
			return usagef("options '--lift' and '--list' each stand alone")
		}
		return run(c, args)
	}
	return c
}

func (a *archiveCall) hold(until, reason string) error {
	var end time.Time
	if a.c.Flags().Changed("until") {
		var err error
		end, err = text.ParseEnd(until, time.Now())
		if errors.Is(err, text.ErrTwoReadings) {
			return usagef("--until %v", err)
		}
		if err != nil {
			return usagef("option '--until' takes a date such as 2030-12-31")
		}
	}
	r, err := a.Hold(a.ctx, a.args[0], end, reason)
	if r.Failed > 0 {
		return a.report("held only INODES, so the hold is not complete")(r, err)
	}
	return a.report("held INODES")(r, err)
}

func (a *archiveCall) lift() error {
	if err := failures(a.Lift(a.ctx, a.args[0])); err != nil {
		return err
	}
	return a.printHolds()
}

func (a *archiveCall) printHolds() error {
	holds, err := a.Holds(a.args[0])
	if err != nil {
		return err
	}
	var parts []string
	for _, h := range holds {
		parts = append(parts, describeHold(h))
	}
	a.print(map[string]any{"holds": append([]archive.Hold{}, holds...)}, "%s",
		cmp.Or(strings.Join(parts, "\n"), "nothing is held"))
	return nil
}

func describeHold(h archive.Hold) string {
	end := "it is lifted"
	if !h.Until.IsZero() {
		end = h.Until.Local().Format(time.DateTime)
	}
	since := "an unknown time"
	if !h.Since.IsZero() {
		since = h.Since.Local().Format(time.DateTime)
	}
	s := fmt.Sprintf("%s\n  held since %s until %s", text.SafeName(h.Path), since, end)
	if h.Reason != "" {
		s += "\n  reason: " + text.SafeLine(h.Reason)
	}
	if !h.Complete {
		s += "\n  NOT COMPLETE: some files can still change; repeat the hold to see why"
	}
	return s
}
