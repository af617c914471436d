// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"runtime"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/format"
	"scoutfs/internal/ioctl"
)

const (
	searchBatch = 1_000_000 // inodes of one call
	hiddenBytes = 64 << 10  // names of one call
)

func newSearchXattrsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "search-xattrs [-p PATH] NAME",
		Short: "print inodes which have a searchable xattr",
		Long: `Print the numbers of the inodes that may have the extended attribute NAME, in
ascending order, one on each line.

NAME must have the tag srch, as in scoutfs.srch.job-17 or scoutfs.hide.srch.job-17.
The search does not walk through the files, however many there are:

  setfattr -n scoutfs.srch.job-17 FILE
  sync FILE
  scoutfs search-xattrs -p /mnt/archive scoutfs.srch.job-17

The search only finds committed attributes; a mount commits every 10 seconds, or at once
for sync FILE. The list can have an inode whose attribute was removed since, or, very
rarely, one with an attribute of another name. To be sure, check the file, for example
with scoutfs ino-path and getfattr. Needs CAP_SYS_ADMIN.`,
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
	if len(name) > math.MaxUint16 {
		name = name[:math.MaxUint16] // also too long
	}
	buf := make([]byte, 8*searchBatch)
	var pin runtime.Pinner
	defer pin.Unpin()
	args := format.IocSearchXattrsArgs{
		LastIno: math.MaxUint64, InodesPtr: ioctl.Address(&pin, buf), NrInodes: searchBatch,
		NamePtr: ioctl.Address(&pin, append([]byte(name), 0)), NameBytes: uint16(len(name)),
	}
	for {
		n, err := t.ioctl(format.IocSearchXattrs, format.Bytes(&args))
		if errors.Is(err, syscall.EINVAL) {
			return fmt.Errorf("'%s' is no name with the tag srch, such as scoutfs.srch.NAME: %w", name, syscall.EINVAL)
		}
		if err != nil {
			return fmt.Errorf("search_xattrs ioctl failed: %w", err)
		}
		var ino uint64
		for i := range min(n, searchBatch) {
			ino = binary.LittleEndian.Uint64(buf[8*i:])
			if err := printIno(out, ino, json); err != nil {
				return err
			}
		}
		if n <= 0 || args.OutputFlags&format.IocSearchXattrsEnd != 0 || ino == math.MaxUint64 {
			return nil
		}
		args.NextIno = format.Ino(ino + 1)
	}
}

func newListHiddenCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "list-hidden-xattrs FILE",
		Short: "print the names of hidden xattrs",
		Long: `Print the names of the extended attributes of FILE that listxattr(2) does not
show, because they have the tag hide, as in scoutfs.hide.NAME. Bytes that cannot be
printed appear as '?', unless --json is given. Their values can be read by name, for example with
getfattr -n.`,
		Example: "  scoutfs list-hidden-xattrs /mnt/archive/file",
		Args:    cobra.ExactArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return listHidden(c, args[0]) },
	}
	addJSONOption(c, "a JSON object for each name; name_base64 has one that is not UTF-8")
	return c
}

// listHidden prints the names of a file's hidden xattrs.
func listHidden(c *cobra.Command, path string) error {
	t, err := openTarget(path)
	if err != nil {
		return err
	}
	defer t.close()
	buf := make([]byte, hiddenBytes)
	var pin runtime.Pinner
	defer pin.Unpin()
	args := format.IocListxattrHiddenArgs{BufPtr: ioctl.Address(&pin, buf), BufBytes: hiddenBytes}
	for {
		n, err := t.ioctl(format.IocListxattrHidden, format.Bytes(&args))
		if err != nil {
			return fmt.Errorf("listxattr_hidden ioctl failed: %w", err)
		}
		if n == 0 {
			return nil
		}
		names := bytes.TrimSuffix(buf[:min(n, len(buf))], []byte{0})
		for name := range bytes.SplitSeq(names, []byte{0}) {
			if wantsJSON(c) {
				err = printJSON(c.OutOrStdout(), struct {
					Name string `json:"name"`
					Raw  []byte `json:"name_base64,omitempty"`
				}{string(name), notText(name)})
			} else {
				_, err = fmt.Fprintln(c.OutOrStdout(), printable(name))
			}
			if err != nil {
				return err
			}
		}
	}
}

// printable returns b with a question mark for each byte that is not printable ASCII.
func printable(b []byte) string {
	out := bytes.Clone(b)
	for i, c := range out {
		if c < ' ' || c > '~' {
			out[i] = '?'
		}
	}
	return string(out)
}
