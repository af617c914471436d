// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"scoutfs/archive/tape"
	"scoutfs/archive/tape/library"
	"scoutfs/archive/tape/scsi"
	"scoutfs/base/text"
	"scoutfs/daemon/tapeservice"
)

// printRows prints a table, or each row as JSON. cells separates the cells of a row with tabs.
func printRows[T any](c *cobra.Command, heading string, rows []T, cells func(T) string) error {
	if wantsJSON(c) {
		for _, row := range rows {
			if err := printJSON(c.OutOrStdout(), row); err != nil {
				return err
			}
		}
		return nil
	}
	w := tabwriter.NewWriter(c.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.ReplaceAll(heading, " ", "\t"))
	for _, row := range rows {
		fmt.Fprintln(w, cells(row))
	}
	return w.Flush()
}

func newTapeDevices() *cobra.Command {
	return &cobra.Command{
		Use:     "devices",
		Short:   "list the drives and changers of this host",
		Long:    "Print the serial numbers that the configuration needs. The command needs no server.",
		Example: "  scoutfs tape devices",
		Args:    cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error {
			list := scsi.Find()
			if len(list) == 0 {
				return errors.New("this host has no tape drive or changer: check the cables, and run 'modprobe sg'")
			}
			return printRows(c, "KIND SERIAL MODEL DEVICE", list, func(f scsi.Found) string {
				return fmt.Sprintf("%s\t%s\t%s\t/dev/%s", f.Kind, f.Serial, f.Model, f.Name)
			})
		},
	}
}

func newTapeLs() *cobra.Command {
	return &cobra.Command{
		Use:   "ls [CARTRIDGE...]",
		Short: "list the cartridges, or their objects",
		Long: `List all cartridges. USED is the size of the objects, and WRITTEN includes deleted ones. With
names, list the objects of those cartridges: the number of the tape file, the size in bytes,
whether it was read back, and the key.`,
		Example: "  scoutfs tape ls\n  scoutfs tape ls A00001L9",
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return onCartridges(c, args)
			}
			st, err := tapeDir(c).Status()
			if err != nil {
				return err
			}
			const heading = "CARTRIDGE POOL STATE PLACE OBJECTS USED WRITTEN READ-BACK ERRORS"
			return printRows(c, heading, st.Cartridges, func(t tape.Cartridge) string {
				return strings.TrimSpace(fmt.Sprintf("%s\t%s\t%s\t%s\t%d\t%s\t%s\t%t\t%d %s", t.Name,
					cmp.Or(t.Pool, "-"), t.State, t.Place, t.Objects, text.Size(t.Bytes), text.Size(t.Written),
					t.IsChecked, t.Errors, t.Fault))
			})
		},
	}
}

// roomText has no figure for 0, which may mean that the drives do not tell.
func roomText(bytes int64) string {
	if bytes == 0 {
		return "-"
	}
	return text.Size(bytes)
}

func newTapeStatus() *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "show the drives, the pools and the spool",
		Long:    "Print what the tape server does, what waits, and what it needs from an operator.",
		Example: "  scoutfs tape status",
		Args:    cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error {
			st, err := tapeDir(c).Status()
			if err != nil {
				return err
			}
			out := c.OutOrStdout()
			if wantsJSON(c) {
				return printJSON(out, st)
			}
			_ = printRows(c, "DEVICE CARTRIDGE TASK LOADS ERRORS CORRECTED/GB UNCORRECTED", st.Devices,
				func(d library.Device) string {
					return fmt.Sprintf("%s\t%s\t%s\t%d\t%d\t%.1f\t%d", d.Serial, cmp.Or(d.Cartridge, "-"),
						cmp.Or(d.Task, "-"), d.Loads, d.Errors, d.ErrorRate(), d.Uncorrected)
				})
			_ = printRows(c, "\nPOOL OBJECTS USED BLANK WAITING ROOM", st.Pools, func(p tape.Pool) string {
				return fmt.Sprintf("%s\t%d\t%s\t%d\t%d\t%s", p.Name, p.Objects, text.Size(p.Bytes), p.Blank,
					p.Commits, roomText(p.Room))
			})
			filling := slices.DeleteFunc(slices.Clone(st.Cartridges), func(t tape.Cartridge) bool {
				return t.State != "filling" || t.Room == nil
			})
			if len(filling) > 0 {
				_ = printRows(c, "\nCARTRIDGE POOL ROOM CORRECTED", filling, func(t tape.Cartridge) string {
					return fmt.Sprintf("%s\t%s\t%s\t%d", t.Name, t.Pool, roomText(*t.Room), t.Corrected)
				})
			}
			fmt.Fprintf(out, "\nspool: %s of %s; waiting recalls: %d\n", text.Size(st.SpoolUsed),
				text.Size(st.SpoolSize), st.Recalls)
			for _, f := range tapeservice.Judge(st) {
				fmt.Fprintf(out, "%s %s: %s\n", f.Severity, f.Code, f.Message)
			}
			return nil
		},
	}
}
