// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/mount"
)

func newMountsCommand() *cobra.Command {
	var runDir string
	c := &cobra.Command{
		Use:   "mounts [-p PATH] [--json]",
		Short: "list the mounts of a volume on all hosts",
		Long: `List all mounts of the volume that has PATH. The list is read from the metadata
device, and each mount is asked about itself through the server. A mount that does not
answer, or runs the original or an earlier release, has the version "unknown".

Columns, and the fields of --json, which are null where they are not known:

  RID      rid; self is true for the mount that was asked, marked with *
  HOST     host
  ADDRESS  address, as the server saw it
  ROLE     role: leader, member or client; quorum_slot_nr
  VERSION  version
  AGE      age_secs, since its daemon started
  LAG      lag_secs, until its answer was here; answers is false without one
  CLOCK    clock_offset_secs, how far its clock is ahead of this host's
  AGENT    fence_agent, whether scoutfs fenced runs on its host

Exit codes: 0 success, 1 the list cannot be read, 64 wrong arguments.`,
		Example: `  scoutfs mounts -p /mnt/archive
  scoutfs mounts -p /mnt/archive --json | jq -r '.[].version'`,
		Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error { return runMounts(c, runDir) },
	}
	addPathOption(c)
	addJSONOption(c, "an array of JSON objects")
	c.Flags().StringVar(&runDir, "run-dir", mount.DefaultRunDir, "directory of the status tree")
	return c
}

func runMounts(c *cobra.Command, runDir string) error {
	if !inChild() {
		err := bounded(c, statusLimit)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return noStatus(runDir, targetPath(c))
		}
		if !errors.Is(err, errNoChild) {
			return err
		}
	}
	r, err := liveRecordOf(runDir, targetPath(c))
	if err != nil {
		return err
	}
	switch f := askDaemon(runDir, r); {
	case f.Silent != nil:
		return fmt.Errorf("%s: %w: try another host", r.Dir, f.Silent)
	case f.Older:
		return olderDaemon(r)
	case f.Vitals.Mounts == nil:
		return fmt.Errorf("%s: cannot read the list of mounts from %s: see scoutfs health: %w", r.Dir, r.Meta, syscall.EIO)
	case wantsJSON(c):
		return printJSON(c.OutOrStdout(), f.Vitals.Mounts)
	default:
		return printMounts(c.OutOrStdout(), f.Vitals.Mounts)
	}
}

// liveRecordOf returns the mount that contains a path, if its daemon lives.
func liveRecordOf(runDir, path string) (*record, error) {
	r, err := recordOf(runDir, path)
	switch {
	case err != nil:
		return nil, err
	case r == nil:
		return nil, fmt.Errorf("'%s' is not in a mounted ScoutFS file system%s: %w", path, mountsHere(allRecords(runDir)), syscall.EINVAL)
	case !r.lives():
		return nil, fmt.Errorf("the daemon of %s is dead: unmount and mount again: %w", r.Dir, syscall.ENOTCONN)
	}
	return r, nil
}

func olderDaemon(r *record) error {
	return fmt.Errorf("the daemon of %s is of a release without this command: unmount and mount again: %w", r.Dir, syscall.EOPNOTSUPP)
}

func printMounts(w io.Writer, peers []mount.Peer) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "RID\tHOST\tADDRESS\tROLE\tVERSION\tAGE\tLAG\tCLOCK\tAGENT")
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
		if p.Lag != nil {
			lag = fmt.Sprintf("%.1fms", *p.Lag*1000)
		}
		if p.Clock != nil {
			clock = fmt.Sprintf("%+.3fs", *p.Clock)
		}
		if p.FenceAgent != nil {
			agent = map[bool]string{true: "runs", false: "none"}[*p.FenceAgent]
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", p.Rid, cmp.Or(p.Host, "-"), p.Address, p.Role, p.Version, age, lag, clock, agent)
	}
	return table.Flush()
}
