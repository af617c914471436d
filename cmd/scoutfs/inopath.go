// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"fmt"

	"github.com/spf13/cobra"

	"scoutfs/client"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
)

func newInoPathCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "ino-path [-p PATH] INO",
		Short:   "print paths to inode number",
		Example: "  scoutfs ino-path -p /mnt/archive 1281",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return forIno(c, args[0], func(t *target, ino format.Ino, out *bufio.Writer) error {
				json, show := wantsJSON(c), exactNames(c, out)
				return printEach(t, "ino_path", t.PathsOfAnyLength(ino), func(p client.Path) error {
					if json {
						return printJSON(out, struct {
							DirIno uint64 `json:"dir_ino"`
							DirPos uint64 `json:"dir_pos"`
							Path   string `json:"path"`
							Raw    []byte `json:"path_base64,omitempty"`
						}{uint64(p.Dir), p.Pos, string(p.Path), notText(p.Path)})
					}
					_, err := fmt.Fprintf(out, "%s\n", show(p.Path))
					return err
				})
			})
		},
	}
	addPathOption(c)
	addJSONOption(c, "a JSON object for each path; path_base64 has one that is not UTF-8")
	return c
}

// forIno parses an inode number, opens the mount and calls fn.
func forIno(c *cobra.Command, arg string, fn func(t *target, ino format.Ino, out *bufio.Writer) error) error {
	ino, err := cmdline.Number("inode number", arg)
	if err != nil {
		return err
	}
	if ino == 0 {
		return usagef("must provide an inode number that is not 0")
	}
	return onMount(c, func(t *target, out *bufio.Writer) error { return fn(t, format.Ino(ino), out) })
}
