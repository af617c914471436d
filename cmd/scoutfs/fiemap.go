// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"fmt"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/format"
)

// extentFlags are the flags of an extent, with their letters and their names in JSON.
type extentFlags struct {
	Offline   bool `json:"offline"`
	Unwritten bool `json:"unwritten"`
	Last      bool `json:"last"`
}

func (f extentFlags) String() string {
	b := []byte("...")
	for i, set := range [...]bool{f.Offline, f.Unwritten, f.Last} {
		if set {
			b[i] = "OUL"[i]
		}
	}
	return string(b)
}

func newFiemapCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "get-fiemap [-L | -P] [-b] FILE",
		Short: "print the extents of a file",
		Long: `Print a line for each extent of FILE: its number, its offsets in the file and on the data
device, its length, and three flags or dots: O for offline data, which is on no device, U
for space that was never written, L for the last extent. All amounts are blocks of 4096
bytes. Use this command instead of filefrag(8), which does not work on mounts that use
FUSE.`,
		Example: "  scoutfs get-fiemap -b /mnt/archive/file",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("logical") && c.Flags().Changed("physical") {
				return usagef("--logical and --physical exclude each other")
			}
			return onFile(c, args[0], syscall.O_RDONLY, func(t *target, out *bufio.Writer) error {
				return printExtents(c, t, out)
			})
		},
	}
	c.Flags().BoolP("logical", "L", false, "print only where extents begin in the file")
	c.Flags().BoolP("physical", "P", false, "print only where extents begin on the data device")
	c.Flags().BoolP("byte", "b", false, "print bytes instead of blocks")
	addJSONOption(c, "a JSON object for each extent")
	return c
}

// printExtents prints each extent as soon as it knows whether that is the last one.
func printExtents(c *cobra.Command, t *target, out *bufio.Writer) error {
	logical, _ := c.Flags().GetBool("logical")
	physical, _ := c.Flags().GetBool("physical")
	unit := uint64(1)
	if bytes, _ := c.Flags().GetBool("byte"); bytes {
		unit = format.SmallSize
	}
	nr := 0
	show := func(e *format.IocExtent, last bool) error {
		f := extentFlags{e.Flags&format.ExtentOffline != 0, e.Flags&format.ExtentUnwritten != 0, last}
		where := fmt.Sprint(e.Logical*unit, " ", e.Physical*unit)
		switch {
		case wantsJSON(c):
			return printJSON(out, struct {
				Logical  uint64 `json:"logical"`
				Physical uint64 `json:"physical"`
				Length   uint64 `json:"length"`
				extentFlags
			}{e.Logical * unit, e.Physical * unit, e.Blocks * unit, f})
		case logical:
			where = fmt.Sprint(e.Logical * unit)
		case physical:
			where = fmt.Sprint(e.Physical * unit)
		}
		_, err := fmt.Fprintf(out, "%d: offset: %s length: %d flags: %v\n", nr, where, e.Blocks*unit, f)
		nr++
		return err
	}
	var before *format.IocExtent
	err := printEach(t, "get_extents", t.Extents(), func(e format.IocExtent) (err error) {
		if before != nil {
			err = show(before, false)
		}
		before = &e
		return err
	})
	if err == nil && before != nil {
		err = show(before, true)
	}
	if err != nil || wantsJSON(c) {
		return err
	}
	_, err = fmt.Fprintf(out, "extents: %d\n", nr)
	return err
}
