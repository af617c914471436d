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
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/daemon/health"
	"scoutfs/host/process"
	"scoutfs/mount"
)

func newMountsCommand() *cobra.Command {
	var runDir string
	c := &cobra.Command{
		Use:   "mounts [-p PATH] [--json]",
		Short: "list the mounts of a volume on all hosts",
		Long: `List all mounts of the volume that has PATH. The list is read from the metadata device,
and each mount is asked about itself through the server. A mount that does not answer, or
runs the original, has the version "unknown".

These are the columns, and the fields of --json. A field that is not known is null.

  RID      rid; self is true for the mount that was asked, marked with *
  HOST     host
  ADDRESS  address, as the server saw it
  ROLE     role: leader, member or client; quorum_slot_nr
  VERSION  version
  AGE      age_secs, since its daemon started
  LAG      lag_secs, until its answer was here; answers is false without one,
           and disconnected is true if the server has lost the mount
  CLOCK    clock_offset_secs, how far its clock is ahead of this host's
  AGENT    fence_agent, whether scoutfs fenced runs on its host

Two more fields are present only if something is wrong: fence_agent_refused, and
stalled_device with device (metadata or data) and secs.

Exit codes:
  0   success
  1   the list cannot be read
  64  wrong arguments`,
		Example: `  scoutfs mounts -p /mnt/archive
  scoutfs mounts -p /mnt/archive --json | jq -r '.[].version'`,
		Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error { return runMounts(c, runDir) },
	}
	addPathOption(c)
	addJSONOption(c, "an array of JSON objects")
	addRunDirOption(c, &runDir)
	return c
}

func runMounts(c *cobra.Command, runDir string) error {
	if !inChild() {
		err := bounded(c, statusLimit)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return noStatus(c, runDir)
		}
		if !errors.Is(err, process.ErrNoChild) {
			return err
		}
	}
	r, err := liveRecordOf(c)
	if err != nil {
		return err
	}
	f := health.AskDaemon(runDir, r)
	switch {
	case f.Dead:
		return deadDaemon(r)
	case f.Silent != nil:
		return fmt.Errorf("%s: %w: try another host", r.Dir, f.Silent)
	case f.Vitals.Mounts == nil:
		return fmt.Errorf("%s: cannot read the list of mounts from %s: see scoutfs health: %w",
			r.Dir, r.Meta, syscall.EIO)
	case f.Vitals.Space == nil:
		fmt.Fprintf(text.SafeLines(c.ErrOrStderr()),
			"%s: no server answers, so the other mounts cannot be asked: see scoutfs health\n",
			r.Dir)
	}
	if wantsJSON(c) {
		return printJSON(c.OutOrStdout(), f.Vitals.Mounts)
	}
	return printMounts(c.OutOrStdout(), f.Vitals.Mounts, foldWidth(c.OutOrStdout()))
}

// liveRecordOf returns the mount that a command names, if its daemon lives.
func liveRecordOf(c *cobra.Command) (*rundir.Record, error) {
	path, err := targetPath(c)
	if err != nil {
		return nil, err
	}
	r, err := runDirOf(c).RecordOf(path)
	switch {
	case err != nil:
		return nil, err
	case r == nil:
		return nil, fmt.Errorf("'%s' is not in a mounted ScoutFS file system%s",
			path, rundir.MountsHere(runDirOf(c).Records()))
	case !r.Lives():
		return nil, deadDaemon(r)
	}
	return r, nil
}

func deadDaemon(r *rundir.Record) error {
	return fmt.Errorf("the daemon of %s is dead: unmount and mount again: %w", r.Dir, syscall.ENOTCONN)
}

func printMounts(w io.Writer, peers []mount.Peer, width int) error {
	rows := [][]string{{"RID", "HOST", "ADDRESS", "ROLE", "VERSION", "AGE", "LAG", "CLOCK", "AGENT"}}
	for _, p := range peers {
		age, lag, clock, agent := "-", "no answer", "-", "-"
		if p.Self {
			p.Rid += "*"
		}
		if p.Slot != nil {
			p.Role += fmt.Sprint(" ", *p.Slot)
		}
		if p.Age != nil {
			age = (time.Duration(*p.Age) * time.Second).String()
		}
		if p.Disconnected {
			lag = "disconnected"
		} else if p.Lag != nil {
			lag = fmt.Sprintf("%.1fms", *p.Lag*1000)
		}
		if p.Clock != nil {
			clock = fmt.Sprintf("%+.3fs", *p.Clock)
		}
		if p.FenceAgent != nil {
			agent = map[bool]string{true: "runs", false: "none"}[*p.FenceAgent]
		}
		rows = append(rows, []string{p.Rid, cmp.Or(p.Host, "-"), p.Address, p.Role, p.Version, age, lag, clock, agent})
	}
	_, err := io.WriteString(w, splitTable(rows, width))
	return err
}

// splitTable puts the columns that do not fit into further tables, which repeat the first column.
func splitTable(rows [][]string, width int) string {
	render := func(first, end int) (page string, fits bool) {
		var b strings.Builder
		table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
		for _, row := range rows {
			fmt.Fprintln(table, row[0]+"\t"+strings.Join(row[first:end], "\t"))
		}
		_ = table.Flush() // a builder does not fail
		isWide := func(line string) bool { return len(line) > width }
		return b.String(), !slices.ContainsFunc(strings.Split(b.String(), "\n"), isWide)
	}
	var tables []string
	for first, end := 1, len(rows[0]); first < end; {
		if page, fits := render(first, end); fits || end == first+1 {
			tables = append(tables, page)
			first = end
			end = len(rows[0])
		} else {
			end--
		}
	}
	return strings.Join(tables, "\n")
}
