// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"scoutfs/base/text"
	"scoutfs/daemon/online"
	"scoutfs/offline/check"
)

// withOnline adds --online to the command check.
func withOnline(c *cobra.Command, a *checkArgs) *cobra.Command {
	isOnline := c.Flags().Bool("online", false, "check the mounted volume that has the path; needs root")
	worker := c.Flags().Bool(online.WorkerFlag, false, "make the periodic check for a daemon")
	_ = c.Flags().MarkHidden(online.WorkerFlag)
	c.Short = "check a volume, and repair an unmounted one"
	c.Long = strings.Replace(c.Long, "\n\n", "\n\n"+online.Help+"\n\n", 1)
	c.Example += "\n  scoutfs check --online /mnt/scoutfs"
	offline := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case *worker:
			return online.Work(c.InOrStdin(), c.OutOrStdout())
		case *isOnline, c.Flags().Changed("path"):
			return runOnlineCheck(c, args, a)
		}
		return offline(c, args)
	}
	return c
}

func runOnlineCheck(c *cobra.Command, args []string, a *checkArgs) error {
	offline := ""
	c.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains([]string{"online", "path", "json", "quiet", "verbose", "no-progress"}, f.Name) {
			offline = f.Name
		}
	})
	if offline != "" {
		return &exitError{check.ExitUsage, usagef("--%s needs an unmounted volume: leave out --online", offline)}
	}
	if len(args) > 1 {
		return &exitError{check.ExitUsage, usagef("--online accepts one mount point, received %d arguments", len(args))}
	}
	path, err := argumentOrTarget(c, args)
	if err != nil {
		return &exitError{check.ExitUsage, usagef("%v", err)}
	}
	a.w, a.json = c.OutOrStdout(), wantsJSON(c)
	bar := &checkBar{w: c.ErrOrStderr()}
	o := online.Options{Again: func(why error) {
		bar.end()
		fmt.Fprintf(bar.w, "starting again: %v\n", why)
	}}
	if !a.quiet && !a.noProgress && !a.json && isTerminal(bar.w) {
		o.Progress = bar.show
	}
	out, err := online.Mounted(c.Context(), path, o)
	bar.end()
	if err == nil {
		err = a.findings(out.Report)
	}
	if err != nil {
		return &exitError{check.ExitFailure, err}
	}
	if out.Unrecorded != nil {
		fmt.Fprintf(bar.w, "scoutfs health will not show this result: %v\n", out.Unrecorded)
	}
	if out.Result.Damaged() && !a.quiet && !a.json {
		fmt.Fprintf(a.w, "to fix the damage, unmount everywhere and run: scoutfs check %s %s %s\n", out.Result.Remedy(),
			text.SafeName(out.Meta), text.SafeName(out.Data))
	}
	a.summary(path, out.Report)
	if code := out.Report.ExitCode(); code != check.ExitClean {
		return &exitError{code: code}
	}
	return nil
}

// noteRepaired clears the health code of an online check after a repair.
func noteRepaired(c *cobra.Command, a *checkArgs, r *check.Report) {
	if !a.yes {
		return
	}
	if err := online.NoteRepaired(r); err != nil {
		fmt.Fprintf(c.ErrOrStderr(), "scoutfs health will report the damage until the next online check: %v\n", err)
	}
}
