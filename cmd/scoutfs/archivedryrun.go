// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"scoutfs/archive"
)

// withDryRun adds --dry-run to an archive command. With it, the command prints the result of
// preview in a text as for [archiveCall.report].
func withDryRun(c *cobra.Command, text string, preview func(*archiveCall) (archive.Preview, error)) *cobra.Command {
	isDry := c.Flags().BoolP("dry-run", "n", false, "only print what the command would do, and change nothing")
	realRun := c.RunE
	dryRun := archiveRun(func(a *archiveCall) error {
		p, err := preview(a)
		if err != nil {
			return err
		}
		line := fillReport(text, p.Report)
		if p.Unchecked > 0 {
			line += fmt.Sprintf(", if the copies of %s prove good when they are read", plural(p.Unchecked, "file"))
		}
		a.print(struct {
			archive.Preview
			IsDry bool `json:"dry_run"`
		}{p, true}, "%s", line)
		return failures(p.Report, nil)
	})
	c.RunE = func(c *cobra.Command, args []string) error {
		if *isDry {
			return dryRun(c, args)
		}
		return realRun(c, args)
	}
	return c
}

func (a *archiveCall) previewRelease() (archive.Preview, error) {
	if os.Geteuid() != 0 {
		u, err := archive.OpenAsUser(a.ctx, a.args[0], a.options)
		if err != nil {
			return archive.Preview{}, err
		}
		defer u.Close()
		return u.PreviewRelease(a.ctx, a.args)
	}
	d, err := archive.OpenDryRun(a.args[0], a.options)
	if err != nil {
		return archive.Preview{}, err
	}
	defer d.Close()
	return d.Release(a.ctx, a.args)
}

func (a *archiveCall) previewRepack(o archive.TaskOptions) (archive.Preview, error) {
	d, err := archive.OpenDryRun(a.args[0], a.options)
	if err != nil {
		return archive.Preview{}, err
	}
	defer d.Close()
	if err := a.refusePart(); err != nil {
		return archive.Preview{}, err
	}
	return d.Repack(a.ctx, o)
}
