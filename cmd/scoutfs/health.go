// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/daemon/health"
	"scoutfs/daemon/tapeservice"
	"scoutfs/host/process"
)

// healthLimit is how long the command may take: Nagios gives a plugin 10 seconds.
const healthLimit = 9 * time.Second

// healthNotices are the codes of [health.Notices].
var healthNotices = []health.Check{
	{Code: "boot_needs_help", Summary: "the next boot may not bring the mount or its agent back"},
	{Code: "fencing_unchecked", Summary: "a host is fenced in a way that cannot be probed"},
	{Code: "archive_copies_together", Summary: "destinations of one rule have the same file system, bucket or program"},
	{Code: "archive_log_damaged", Summary: "a read has met a bad chunk in the audit log"},
	{Code: "archive_paused", Summary: "the copies and the maintenance of the archive are paused"},
	{Code: "cluster_key_changing", Summary: "the leader is turning the key on or off, or rotating it"},
	{Code: "mount_without_key", Summary: "the leader has refused a mount without the key in the last minute"},
}

func newHealthCommand() *cobra.Command {
	var runDir string
	var codes, notices strings.Builder
	for _, c := range healthNotices {
		fmt.Fprintf(&notices, "  %-27s  %s\n", c.Code, c.Summary)
	}
	for _, c := range slices.Concat(health.Checks, tapeservice.Checks) {
		fmt.Fprintf(&codes, "  %-27s  %-8s  %s\n", c.Code, c.Severity, c.Summary)
	}
	c := &cobra.Command{
		Use:   "health [-p PATH] [--json]",
		Short: "say whether all is well, and what to do if not",
		Long: `Check the mount that has PATH, or all volumes of this host. The first line is the
result; each finding follows with its code, its severity and a command that helps.
The command exits within ` + healthLimit.String() + `, even if a mount hangs or its daemon is dead.
It needs no root, but only root sees the files and addresses of an archive's faults.
It also checks the tape server of this host, if there is one.

Codes:

` + codes.String() + `
Notices follow the findings, and do not change the result:

` + notices.String() + `
With --json one object is printed:

  status    ok, warning, critical or unknown
  mounts    the directories that were checked
  findings  code, severity, dir, message, command
  notices   the same fields; absent if there are none
  error     why the status is unknown; absent otherwise

Exit codes: 0 ok, 1 warning, 2 critical, 3 unknown, as for a plugin of Nagios;
64 wrong arguments.`,
		Example: `  scoutfs health
  scoutfs health -p /mnt/archive --json | jq -r '.findings[].code'`,
		Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error { return runHealth(c, runDir) },
	}
	c.Flags().StringP("path", "p", "", "any `PATH` in a mount, default $"+mountPathEnv+" or all mounts of this host")
	addJSONOption(c, "a JSON object")
	addRunDirOption(c, &runDir)
	return c
}

// healthReport is the output of the command.
type healthReport struct {
	Status   health.Severity  `json:"status"`
	Mounts   []string         `json:"mounts"`
	Findings []health.Finding `json:"findings"`
	Notices  []health.Finding `json:"notices,omitempty"`
	Error    string           `json:"error,omitempty"`
}

func runHealth(c *cobra.Command, runDir string) (err error) {
	path := namedPath(c)
	if c.Flags().Changed("path") {
		path = pathOrWorkDir(c)
	}
	var facts []health.Facts
	var ofTape []health.Finding
	if err = process.ErrNoChild; !inChild() {
		err = bounded(c, healthLimit)
	}
	switch exit := new(exitError); {
	case err == nil || errors.As(err, &exit):
		return err
	case errors.Is(err, process.ErrNoChild):
		var asking sync.WaitGroup
		hasTape := false
		asking.Go(func() { ofTape, hasTape = tapeservice.Dir(runDir).Health() })
		facts, err = health.Gather(runDir, path, healthLimit-2*time.Second)
		asking.Wait()
		if hasTape && err == health.ErrNoMount {
			err = nil
		}
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = fmt.Errorf("no answer within %v: a file system on the way to the mount hangs, or this host is overloaded",
			healthLimit)
	default:
		err = fmt.Errorf("the process that asks the mounts has failed, try again: %w", err)
	}
	r := healthReport{Mounts: []string{}, Notices: health.Notices(facts...)}
	r.Status, r.Findings = health.Judge(facts...)
	if err != nil {
		r.Status, r.Error = health.Unknown, err.Error()
	}
	for _, f := range ofTape {
		r.Findings = append(r.Findings, f)
		r.Status = max(r.Status, f.Severity)
	}
	for _, f := range facts {
		if !slices.Contains(r.Mounts, f.Dir) {
			r.Mounts = append(r.Mounts, f.Dir)
		}
	}
	if wantsJSON(c) {
		err = printJSON(c.OutOrStdout(), r)
	} else {
		err = r.print(c.OutOrStdout(), foldWidth(c.OutOrStdout()))
	}
	if err != nil {
		return &exitError{int(health.Unknown), err}
	}
	if r.Status != health.OK {
		return &exitError{code: int(r.Status)}
	}
	return nil
}

func (r *healthReport) print(w io.Writer, width int) error {
	var codes []string
	var details strings.Builder
	add := func(severity string, f health.Finding) {
		line := fmt.Sprintf("%s %s %s: %s", severity, f.Code, text.SafeName(f.Dir), text.SafeLine(f.Message))
		details.WriteString(fold(line, width, "    ") + foldCommand("  run: "+text.SafeLine(f.Command), width, "    "))
	}
	for _, f := range r.Findings {
		codes = append(codes, f.Code)
		add(f.Severity.String(), f)
	}
	for _, f := range r.Notices {
		add("notice", f)
	}
	summary := strings.Join(slices.Compact(codes), ", ") + text.SafeLine(r.Error)
	if r.Status == health.OK {
		summary = text.SafeName(cmp.Or(strings.Join(r.Mounts, ", "), "tape"))
	}
	head := fmt.Sprintf("SCOUTFS %s: %s", strings.ToUpper(r.Status.String()), summary)
	_, err := io.WriteString(w, fold(head, width, "    ")+details.String())
	return err
}
