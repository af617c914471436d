// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"scoutfs/mount/mountstate"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
)

func newCountersCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "counters [-t] [MOUNT | STATUS-DIR]",
		Short: "show the counters of a mount",
		Long: `Show the counters of a mount since its start, sorted by name. STATUS-DIR is its directory
in the status tree, /run/scoutfs/sysfs/f.FSID.r.RID.`,
		Example: "  scoutfs counters -t /mnt/archive",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			path, err := argumentOrTarget(c, args)
			if err != nil {
				return usagef("%v", err)
			}
			list, err := readCounters(statusDirOf(path, len(args) == 0))
			if err != nil {
				return err
			}
			if wantsJSON(c) {
				object := map[string]uint64{}
				for _, n := range list {
					object[n.name], _ = strconv.ParseUint(n.value, 10, 64) // readCounters has checked it
				}
				return printJSON(c.OutOrStdout(), object)
			}
			width := 0
			if table, _ := c.Flags().GetBool("table"); table {
				_, width = windowOf(c.OutOrStdout())
			}
			return printColumns(c.OutOrStdout(), list, width)
		},
	}
	c.Flags().BoolP("table", "t", false, "fill the width of the terminal with columns")
	addJSONOption(c, "a JSON object")
	return c
}

// statusDirOf returns the status directory of a mount point, and any other path as it is. A default
// path may lie anywhere in its mount.
func statusDirOf(path string, isDefault bool) string {
	dir, _ := rundir.RealDir(path) // readCounters reports a path that is wrong
	runDir := rundir.Dir(mountstate.DefaultRunDir)
	r := rundir.Longest(runDir.Records(), dir)
	isNamed := r != nil && (isDefault || r.Dir == dir)
	if isNamed && r.Lives() {
		return runDir.StatusTree(r.ID)
	}
	return path
}

// counter is a line of the command's output.
type counter struct{ name, value string }

// readCounters reads the files of a status directory's counters, sorted by name.
func readCounters(dir string) (list []counter, err error) {
	dir = filepath.Join(dir, "counters")
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: give a mount point, or its directory in /run/scoutfs/sysfs", err)
	}
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		b, err := text.ReadFile(filepath.Join(dir, f.Name()), text.MaxConfig)
		if err != nil {
			return nil, err
		}
		value, whole := strings.CutSuffix(string(b), "\n")
		if _, err := strconv.ParseUint(value, 10, 64); err != nil || !whole {
			return nil, fmt.Errorf("'%s' does not hold one number and a newline: %w", filepath.Join(dir, f.Name()),
				syscall.EIO)
		}
		list = append(list, counter{f.Name(), value})
	}
	return list, nil
}

// columnGap is between two columns of a table.
const columnGap = "  "

// printColumns prints the list in columns that are read downwards, with as few rows as fit into
// width characters. If two columns do not fit it prints one.
func printColumns(w io.Writer, list []counter, width int) error {
	rows, columns := len(list), []column{widest(list)}
	for n := 1; n < len(list); n++ {
		if cs, total := cut(list, n); total <= width {
			rows, columns = n, cs
			break
		}
	}
	var out strings.Builder
	for row := range rows {
		for i, c := range columns {
			if n := i*rows + row; n < len(list) {
				if i > 0 {
					out.WriteString(columnGap)
				}
				fmt.Fprintf(&out, "%-*s %*s", c.name, list[n].name, c.value, list[n].value)
			}
		}
		out.WriteByte('\n')
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// column has the widths of the names and of the values.
type column struct{ name, value int }

func widest(part []counter) (c column) {
	for _, n := range part {
		c.name, c.value = max(c.name, len(n.name)), max(c.value, len(n.value))
	}
	return c
}

// cut makes columns of the given number of rows; total is the width of all.
func cut(list []counter, rows int) (cs []column, total int) {
	for at := 0; at < len(list); at += rows {
		c := widest(list[at:min(at+rows, len(list))])
		cs = append(cs, c)
		total += c.name + 1 + c.value + len(columnGap)
	}
	return cs, total - len(columnGap)
}
