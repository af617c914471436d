// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/format"
)

func newDfCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "df [-h] [-p PATH]",
		Short:   "show metadata and data block usage",
		Example: "  scoutfs df -h -p /mnt/archive",
		Args:    cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error {
			human, _ := c.Flags().GetBool("human-readable")
			return onMount(c, func(t *target, out *bufio.Writer) error {
				return showUsage(t, out, human, wantsJSON(c))
			})
		},
	}
	c.Flags().BoolP("human-readable", "h", false, "print amounts of bytes with a unit")
	addPathOption(c)
	addJSONOption(c, "an array of JSON objects")
	return c
}

// usage is one line of df.
type usage struct {
	Type      string `json:"type"`
	BlockSize uint64 `json:"block_size"`
	Total     uint64 `json:"total"`
	Used      uint64 `json:"used"`
	Free      uint64 `json:"free"`
}

func showUsage(t *target, out io.Writer, human, json bool) error {
	s, err := t.StatfsMore()
	if err != nil {
		return t.failed("statfs_more", err)
	}
	entries, err := t.AllocDetail()
	if err != nil {
		return t.failed("alloc_detail", err)
	}
	lines := usageOf(&s, entries)
	if json {
		return printJSON(out, lines)
	}
	return printDf(out, lines, human)
}

// usageOf returns the lines for the metadata and the data device.
func usageOf(s *format.IocStatfsMoreResult, entries []format.IocAllocDetailEntry) []usage {
	meta, data := client.FreeBlocks(s, entries)
	return []usage{
		{"MetaData", format.LargeSize, s.TotalMetaBlocks, s.TotalMetaBlocks - min(meta, s.TotalMetaBlocks), meta},
		{"Data", format.SmallSize, s.TotalDataBlocks, s.TotalDataBlocks - min(data, s.TotalDataBlocks), data},
	}
}

func printDf(w io.Writer, lines []usage, human bool) error {
	rows := [][]string{{"Type", "Size", "Total", "Used", "Free", "Use%"}}
	for _, l := range lines {
		amount := func(blocks uint64) string {
			if human {
				return dfSize(blocks * l.BlockSize)
			}
			return fmt.Sprint(blocks)
		}
		percent := uint64(0)
		if l.Total > 0 {
			percent = l.Used * 100 / l.Total
		}
		rows = append(rows, []string{l.Type, fmt.Sprintf("%dKB", l.BlockSize>>10), amount(l.Total), amount(l.Used),
			amount(l.Free), fmt.Sprint(percent)})
	}
	var out strings.Builder
	for _, row := range rows {
		for i, cell := range row {
			width := 0
			for _, r := range rows {
				width = max(width, len(r[i]))
			}
			fmt.Fprintf(&out, "%*s  ", width, cell)
		}
		out.WriteByte('\n')
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// dfSize formats a number of bytes as the original's df does.
func dfSize(bytes uint64) string {
	n, unit := text.InUnits(float64(bytes))
	return fmt.Sprintf("%.2f%s", n, unit)
}
