// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"fmt"

	"github.com/spf13/cobra"

	"scoutfs/format"
)

func newAllocatedInosCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "get-allocated-inos -i INO [-s] [-p PATH]",
		Short: "print allocated inode numbers",
		Long: `Print the numbers of the inodes that have metadata, from INO on, one on each line. Numbers
are managed in groups of 1024, and only those in the group of INO are printed. The list
includes removed files that are still open or not deleted yet. The command needs
CAP_SYS_ADMIN.`,
		Example: "  scoutfs get-allocated-inos -p /mnt/archive -i 1024",
		Args:    cobra.ExactArgs(0),
		RunE:    runAllocatedInos,
	}
	c.Flags().StringP("ino", "i", "", "first inode number `INO`; required")
	c.Flags().BoolP("single", "s", false, "print only INO, if it is allocated")
	addPathOption(c)
	addJSONOption(c, "a JSON object for each inode")
	return c
}

func runAllocatedInos(c *cobra.Command, _ []string) error {
	if !c.Flags().Changed("ino") {
		return usagef("option --ino is missing")
	}
	text, _ := c.Flags().GetString("ino")
	single, _ := c.Flags().GetBool("single")
	return forIno(c, text, func(t *target, first format.Ino, out *bufio.Writer) error {
		inos, err := t.AllocatedInos(first, format.LockGroup)
		if err != nil {
			return t.failed("get_allocated_inos", err)
		}
		for _, ino := range inos {
			if single && ino != first {
				break
			}
			if err := printIno(out, ino, wantsJSON(c)); err != nil {
				return err
			}
		}
		return nil
	})
}

// printIno prints the number of an inode.
func printIno(out *bufio.Writer, ino format.Ino, json bool) (err error) {
	if json {
		return printJSON(out, struct {
			Ino uint64 `json:"ino"`
		}{uint64(ino)})
	}
	_, err = fmt.Fprintln(out, uint64(ino))
	return err
}
