// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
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
	"scoutfs/host/mountpoint"
)

// topCall is a run of the command.
type topCall struct {
	runDir, by string
	seconds    float64
	count      uint
	r          *rundir.Record
}

func newTopCommand() *cobra.Command {
	t := &topCall{}
	c := &cobra.Command{
		Use:   "top [-p PATH] [--by op|user|program] [-d SECONDS] [-n COUNT] [--json]",
		Short: "show live rates and latencies of a mount",
		Long: `Show the requests that the mount with PATH has answered in each interval, by operation, by
user, or by user and program. Rows with the most time in the daemon come first. Calls that
the kernel answers from its caches are not counted. Requests that waited for offline data
appear as the operation "offline". Requests that the kernel sends on its own, such as
writes of dirty pages of mappings, appear as the program "(kernel)".

Only root can see users and programs. The daemon counts them only while this command runs.

With --json each interval is one line with the fields time, interval_secs and rows. These
are the columns of the table, and the fields of a row:

  (first)  name: the operation, the user, or USER/PROGRAM
  REQ/S    requests_per_sec
  READ/S   read_bytes_per_sec
  WRITE/S  written_bytes_per_sec
  MEAN     mean_secs, of a request in the daemon
  P50 P99  p50_secs, p99_secs: upper bounds, at most twice the true value

Exit codes:
  0   success
  1   the daemon cannot be asked
  64  wrong arguments`,
		Example: `  scoutfs top -p /mnt/archive
  scoutfs top -p /mnt/archive --by program -d 10 -n 1`,
		Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error { return t.run(c) },
	}
	addPathOption(c)
	addJSONOption(c, "a JSON object for each interval")
	c.Flags().StringVar(&t.by, "by", "op", "rows: op, user or program")
	c.Flags().Float64VarP(&t.seconds, "delay", "d", 2, "`SECONDS` of an interval")
	c.Flags().UintVarP(&t.count, "iterations", "n", 0, "exit after `COUNT` intervals (default: never)")
	addRunDirOption(c, &t.runDir)
	return c
}

func (t *topCall) run(c *cobra.Command) (err error) {
	if !slices.Contains([]health.Grouping{health.ByOperation, health.ByUser, health.ByProgram}, health.Grouping(t.by)) {
		return usagef("option '--by' takes op, user or program, not '%s'", t.by)
	}
	if !(t.seconds >= 0.1 && t.seconds <= 86400) {
		return usagef("option '--delay' takes seconds from 0.1 to 86400")
	}
	if t.r, err = liveRecordOf(c); err != nil {
		return err
	}
	read := health.TopReader(rundir.Dir(t.runDir), t.r.ID, health.Grouping(t.by))
	shown := uint(0)
	for frame, err := range health.Frames(read, time.Duration(t.seconds*float64(time.Second))) {
		switch {
		case err != nil:
			return t.explain(err)
		case wantsJSON(c):
			err = printJSON(c.OutOrStdout(), frame)
		default:
			err = t.print(c.OutOrStdout(), frame)
		}
		if shown++; err != nil || shown == t.count {
			return err
		}
	}
	return nil
}

func (t *topCall) explain(err error) error {
	switch {
	case !t.r.Lives() || !errors.Is(err, syscall.ETIMEDOUT) && mountpoint.IsDead(t.r.Dir):
		return fmt.Errorf("the daemon of %s has ended, see scoutfs health: %w", t.r.Dir, syscall.ENOTCONN)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("only root can see requests by %s: run the command as root: %w",
			t.by, text.Explained(syscall.EPERM))
	case errors.Is(err, fs.ErrNotExist):
		return cmp.Or(t.r.CheckRelease(), err)
	}
	return fmt.Errorf("the daemon of %s (process %d) does not report its requests, see scoutfs health: %w", t.r.Dir,
		t.r.PID, err)
}

// print shows an interval. On a terminal it replaces the last one.
func (t *topCall) print(w io.Writer, f *health.Frame) error {
	var b strings.Builder
	var sum health.Row
	for _, r := range f.Rows {
		sum.Requests, sum.Read, sum.Written = sum.Requests+r.Requests, sum.Read+r.Read, sum.Written+r.Written
	}
	fmt.Fprintf(&b, "%s %s: %.0f requests/s, %s/s read, %s/s written\n", f.Time.Format(time.TimeOnly),
		text.SafeName(t.r.Dir), sum.Requests, text.Size(sum.Read), text.Size(sum.Written))
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "%s\tREQ/S\tREAD/S\tWRITE/S\tMEAN\tP50\tP99\n", strings.ToUpper(t.by))
	for _, r := range f.Rows {
		fmt.Fprintf(table, "%s\t%.1f\t%s\t%s\t%s\t%s\t%s\n", text.SafeName(r.Name), r.Requests, text.Size(r.Read),
			text.Size(r.Written), shortTime(r.Mean), shortTime(r.P50), shortTime(r.P99))
	}
	_ = table.Flush() // it writes to memory
	screen := b.String() + "\n"
	if rows, columns := windowOf(os.Stdout); isProgram && t.count != 1 && rows > 1 {
		w = text.Unwrap(w)
		screen = "\x1b[H\x1b[2J" + clip(b.String(), rows-1, columns)
	}
	_, err := io.WriteString(w, screen)
	return err
}

// clip cuts a text to a window. A line that wrapped would scroll the heading away.
func clip(text string, rows, columns int) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if rows--; rows >= 0 {
			line = strings.TrimSuffix(line, "\n")
			cut := fmt.Sprintf("%.*s", columns, line)
			if i := strings.LastIndexByte(cut, ' '); i > 0 && cut != line && line[len(cut)] != ' ' {
				cut = cut[:i] // a part of a figure would look like another figure
			}
			b.WriteString(cut + "\n")
		}
	}
	return b.String()
}

func shortTime(seconds float64) string {
	switch {
	case seconds < 1e-3:
		return fmt.Sprintf("%.0fus", seconds*1e6)
	case seconds < 1:
		return fmt.Sprintf("%.1fms", seconds*1e3)
	}
	return fmt.Sprintf("%.1fs", seconds)
}
