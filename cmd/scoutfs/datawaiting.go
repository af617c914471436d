// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/cmd/cmdline"
	"scoutfs/format"
)

// waitOps are the names of operations that wait for offline data, by bit.
var waitOps = []string{"read", "write", "change_size"}

func newDataWaitingCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "data-waiting -I INODE -B BLOCK [-p PATH]",
		Short: "print operations waiting for data blocks",
		Long: `Print the offline blocks for which applications wait. Each line has an inode, a block of
4096 bytes, and the operations that wait for it. The list is sorted and begins after INODE
and BLOCK. Give 0 for both to list all blocks. A mount lists only its own applications, so
archive software has to ask each mount.`,
		Example: "  scoutfs data-waiting -p /mnt/archive -I 0 -B 0",
		Args:    cobra.NoArgs,
		RunE:    runDataWaiting,
	}
	c.Flags().StringP("inode", "I", "", "begin after this `INODE` number")
	c.Flags().StringP("block", "B", "", "begin after this `BLOCK` of that inode")
	addPathOption(c)
	addJSONOption(c, "a JSON object for each block")
	return c
}

func runDataWaiting(c *cobra.Command, _ []string) error {
	f := c.Flags()
	for _, name := range []string{"inode", "block"} {
		if !f.Changed(name) {
			return usagef("must provide --%s, 0 for the first", name)
		}
	}
	ino, err := cmdline.Signed("--inode", f.Lookup("inode").Value.String())
	if err != nil {
		return err
	}
	block, err := cmdline.Signed("--block", f.Lookup("block").Value.String())
	if err != nil {
		return err
	}
	return onMount(c, func(t *target, out *bufio.Writer) error {
		waiting := t.DataWaiting(format.Ino(ino), block)
		return printEach(t, "data_waiting", waiting, func(e format.IocDataWaitingEntry) error {
			var ops []string
			for bit, name := range waitOps {
				if e.Op>>bit&1 != 0 {
					ops = append(ops, name)
				}
			}
			if wantsJSON(c) {
				return printJSON(out, map[string]any{"ino": e.Ino, "iblock": e.Iblock, "ops": ops})
			}
			_, err := fmt.Fprintf(out, "ino %d iblock %d ops %s\n", e.Ino, e.Iblock, strings.Join(ops, ","))
			return err
		})
	})
}

func newDataWaitErrCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "data-wait-err -I INODE -V VERSION -F SIZE -C SIZE -O OP -E ERRNO [-p PATH]",
		Short: "return error from matching waiters",
		Long: `Return an error to applications that wait for offline data, for example because the data
cannot be staged. The error goes to the applications of this mount whose operation OP
waits for a range of INODE. The options --offset and --count give the range.`,
		Example: `  scoutfs data-wait-err -p /mnt/archive -I 1281 -V 1 -F 0 -C 1G -O read -E -5  # EIO`,
		Args:    cobra.NoArgs,
		RunE:    runDataWaitErr,
	}
	f := c.Flags()
	f.StringP("inode", "I", "", "`INODE` number of the file")
	f.StringP("version", "V", "", "data `VERSION` of the file")
	f.StringP("offset", "F", "", "start of the range: `SIZE` in bytes, or with a unit as in 16G")
	f.StringP("count", "C", "", "length of the range: `SIZE`")
	f.StringP("op", "O", "", "`OP` that waits: "+strings.Join(waitOps, ", "))
	f.StringP("err", "E", "", "`ERRNO` that the applications get, negative")
	addPathOption(c)
	addJSONOption(c, "a JSON object with the number of waiters")
	return c
}

func runDataWaitErr(c *cobra.Command, _ []string) error {
	a, err := waitErrArgs(c)
	if err != nil {
		return err
	}
	return onMount(c, func(t *target, out *bufio.Writer) error {
		n, err := t.DataWaitErr(a)
		if errors.Is(err, syscall.ESTALE) {
			return fmt.Errorf("no program of this mount uses inode %d: %w", a.Ino, syscall.EIO)
		}
		if err != nil { // the error number that the original returns for all errors
			return fmt.Errorf("data_wait_err ioctl failed: %v: %w", t.explain(err), syscall.EIO)
		}
		if wantsJSON(c) {
			return printJSON(out, map[string]any{"waiters": n})
		}
		_, err = fmt.Fprintf(out, "data_wait_err found %d waiters.\n", n)
		return err
	})
}

func waitErrArgs(c *cobra.Command) (a format.IocDataWaitErrArgs, err error) {
	f := c.Flags()
	text := map[string]string{}
	for _, name := range []string{"inode", "version", "offset", "count", "op", "err"} {
		if !f.Changed(name) {
			return a, usagef("must provide --%s", name)
		}
		text[name] = f.Lookup(name).Value.String()
	}
	ino, err := cmdline.Number("--inode", text["inode"])
	if err != nil {
		return a, err
	}
	a.Ino = format.Ino(ino)
	if a.DataVersion, err = cmdline.Number("--version", text["version"]); err != nil {
		return a, err
	}
	if a.Offset, err = cmdline.Size("--offset", text["offset"]); err != nil {
		return a, err
	}
	if a.Count, err = cmdline.Size("--count", text["count"]); err != nil {
		return a, err
	}
	op := slices.Index(waitOps, text["op"])
	if op < 0 {
		return a, fmt.Errorf("--op '%s' is none of %s: %w", text["op"], strings.Join(waitOps, ", "), syscall.EINVAL)
	}
	a.Op = 1 << op
	errno, err := cmdline.Signed("--err", text["err"])
	if a.Err = int64(errno); err == nil && (a.Err > -1 || a.Err < -4095) {
		err = fmt.Errorf("--err '%s' is not from -4095 to -1: %w", text["err"], syscall.EINVAL)
	}
	return a, err
}
