// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"scoutfs/offline/devices"
	"scoutfs/offline/dump"
)

func newPrintCommand() *cobra.Command {
	var o dump.Options
	c := &cobra.Command{
		Use:   "print [-S] [--json] META",
		Short: "print metadata structures",
		Long: `Print the metadata on the device META as text. Nothing is verified before it is printed.
The text names any damage, and the command continues after it. The volume may be mounted,
but then blocks change while they are read.

With --json each line is an object: "structure" is its type, "of" the tree, list or file
that it belongs to, "blkno" its block, and "value" holds its fields, with the names of
doc/reference/format.md. The structures are super, quorum, btree_block, item, alloc_list_block,
srch_parent, srch_block, bloom, and fault, which has a "message" about damage. An item
also has its "key", "seq", "deletion" and "type". Numbers have up to 64 bits.

Exit codes:
  0  all structures are readable and undamaged
  1  a structure is damaged or cannot be read`,
		Example: "  scoutfs print -S /dev/vg/meta",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			dev, err := devices.OpenReadOnly(args[0])
			if err != nil {
				return err
			}
			defer dev.Close()
			return dump.Print(c.OutOrStdout(), dev, o)
		},
	}
	c.Flags().BoolVarP(&o.SkipLarge, "skip-likely-huge", "S", false,
		"leave out allocators, search files and file system items")
	c.Flags().BoolVar(&o.JSON, "json", false, "print a JSON object for each structure, one on each line")
	return c
}
