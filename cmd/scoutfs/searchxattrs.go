// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"syscall"

	"github.com/spf13/cobra"
)

// searchBatch is how many inodes one call returns at most.
const searchBatch = 1_000_000

func newSearchXattrsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "search-xattrs [-p PATH] NAME",
		Short: "print inodes which have a searchable xattr",
		Long: `Print the numbers of the inodes that may have the extended attribute NAME, in ascending
order, one on each line.

NAME must have the tag srch, as in scoutfs.srch.job-17 or scoutfs.hide.srch.job-17. The
search does not walk through the files, however many there are:

  setfattr -n scoutfs.srch.job-17 FILE
  sync FILE
  scoutfs search-xattrs -p /mnt/archive scoutfs.srch.job-17

The search only finds committed attributes; a mount commits every 10 seconds, or at once
for sync FILE. The list can have an inode whose attribute was removed since, or, very
rarely, one with an attribute of another name. To be sure, check the file, for example
with scoutfs ino-path and getfattr. The command needs CAP_SYS_ADMIN.`,
		Example: "  scoutfs search-xattrs -p /mnt/archive scoutfs.srch.job-17",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			json := wantsJSON(c)
			return onMount(c, func(t *target, out *bufio.Writer) error { return searchXattrs(t, out, args[0], json) })
		},
	}
	addPathOption(c)
	addJSONOption(c, "a JSON object for each inode")
	return c
}

// searchXattrs prints the inodes that a search finds.
func searchXattrs(t *target, out *bufio.Writer, name string, json bool) error {
	for inos, err := range t.SearchXattrs(name, searchBatch) {
		if errors.Is(err, syscall.EINVAL) {
			return fmt.Errorf("'%s' is no name with the tag srch, such as scoutfs.srch.NAME: %w", name, syscall.EINVAL)
		}
		if err != nil {
			return t.failed("search_xattrs", err)
		}
		for _, ino := range inos {
			if err := printIno(out, ino, json); err != nil {
				return err
			}
		}
	}
	return nil
}

func newListHiddenCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "list-hidden-xattrs FILE",
		Short: "print the names of hidden xattrs",
		Long: `Print the names of the extended attributes of FILE that listxattr(2) does not show,
because they have the tag hide, as in scoutfs.hide.NAME. Bytes that cannot be printed
appear as '?', unless --json is given. The values of hidden attributes can be read by
name, for example with getfattr -n.`,
		Example: "  scoutfs list-hidden-xattrs /mnt/archive/file",
		Args:    cobra.ExactArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return listHidden(c, args[0]) },
	}
	addJSONOption(c, "a JSON object for each name; name_base64 has one that is not UTF-8")
	return c
}

// listHidden prints the names of a file's hidden xattrs.
func listHidden(c *cobra.Command, path string) error {
	return onFile(c, path, syscall.O_RDONLY, func(t *target, out *bufio.Writer) error {
		return printEach(t, "listxattr_hidden", t.HiddenXattrs(), func(name []byte) error {
			if wantsJSON(c) {
				return printJSON(out, struct {
					Name string `json:"name"`
					Raw  []byte `json:"name_base64,omitempty"`
				}{string(name), notText(name)})
			}
			_, err := fmt.Fprintln(out, asciiOnly(name))
			return err
		})
	})
}

// asciiOnly returns b with a question mark for each byte that is not printable ASCII.
func asciiOnly(b []byte) string {
	out := bytes.Clone(b)
	for i, c := range out {
		if c < ' ' || c > '~' {
			out[i] = '?'
		}
	}
	return string(out)
}
