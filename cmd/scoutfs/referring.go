// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"scoutfs/format"
)

func newReferringCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "get-referring-entries [-p PATH] INO",
		Short:   "print directory entries that refer to inode number",
		Example: "  scoutfs get-referring-entries -p /mnt/archive 1281",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return forIno(c, args[0], func(t *target, ino format.Ino, out *bufio.Writer) error {
				name := exactNames(c, out)
				show := func(e format.ReferringEntry) error { return printReferring(out, e, wantsJSON(c), name) }
				return printEach(t, "get_referring_entries", t.ReferringEntries(ino), show)
			})
		},
	}
	addPathOption(c)
	addJSONOption(c, "a JSON object for each entry; name_base64 has a name that is not UTF-8")
	return c
}

func printReferring(w io.Writer, e format.ReferringEntry, json bool, name func([]byte) string) error {
	if json {
		return printJSON(w, struct {
			DirIno uint64 `json:"dir_ino"`
			DirPos uint64 `json:"dir_pos"`
			Type   uint8  `json:"type"`
			Name   string `json:"name"`
			Raw    []byte `json:"name_base64,omitempty"`
		}{uint64(e.DirIno), e.DirPos, e.DType, string(e.Name), notText(e.Name)})
	}
	_, err := fmt.Fprintf(w, "dir %d pos %d type %d name %s\n", e.DirIno, e.DirPos, e.DType, name(e.Name))
	return err
}
