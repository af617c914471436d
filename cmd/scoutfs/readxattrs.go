// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"fmt"
	"math"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/cmd/cmdline"
	"scoutfs/format"
)

func newReadXattrTotalsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "read-xattr-totals [-p PATH]",
		Short: "print sums of the values of tagged xattrs",
		Long: `Print all totals as A.B.C = TOTAL, COUNT, in the order of A, B and C.

The value of each extended attribute named scoutfs.totl.NAME.A.B.C is a number. TOTAL is
the sum of these values over all files of the volume, and COUNT is the number of these
attributes. NAME may be anything, so that a file can add to one total several times. An
application that sets

  setfattr -n scoutfs.totl.size.1.1000.0 -v 4096 FILE

on each file of user 1000 finds here how much that user has, without a walk through the
files.

Changes appear at most 5 seconds after they were committed. A mount commits every 10
seconds, or at once for sync FILE. The command needs CAP_SYS_ADMIN.`,
		Example: "  scoutfs read-xattr-totals -p /mnt/archive",
		Args:    cobra.ExactArgs(0),
		RunE:    func(c *cobra.Command, _ []string) error { return onMount(c, readXattrTotals(wantsJSON(c))) },
	}
	addPathOption(c)
	addJSONOption(c, "a JSON object for each total")
	return c
}

// readXattrTotals prints all totals.
func readXattrTotals(json bool) func(t *target, out *bufio.Writer) error {
	return func(t *target, out *bufio.Writer) error {
		return printEach(t, "read_xattr_totals", t.XattrTotals(), func(e format.IocXattrTotal) error {
			name := fmt.Sprintf("%d.%d.%d", e.Name[0], e.Name[1], e.Name[2])
			if json {
				return printJSON(out, struct {
					Name  string `json:"name"`
					Total int64  `json:"total"`
					Count int64  `json:"count"`
				}{name, int64(e.Total), int64(e.Count)})
			}
			_, err := fmt.Fprintf(out, "%s = %d, %d\n", name, int64(e.Total), int64(e.Count))
			return err
		})
	}
}

func newReadXattrIndexCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "read-xattr-index [-p PATH] [FIRST [LAST]]",
		Short: "print inodes in the order of tagged xattrs",
		Long: `Print inodes that have an extended attribute named scoutfs.indx.NAME.MAJOR.MINOR, as
MAJOR.MINOR = INO, in the order of these three numbers.

MAJOR is 0 to 255 and MINOR any 64 bit number, for example the kind of a task and the time
at which it is due: an application that reads a range finds the matching files without a
walk through the whole volume. NAME may be anything. An inode is printed once for each
MAJOR.MINOR.

FIRST and LAST are MAJOR.MINOR.INO and belong to the range. Without them, all inodes are
printed. The value -1 stands for the greatest number:

  scoutfs read-xattr-index -p /mnt/archive 7.0.0 7.-1.-1

Changes appear at most 5 seconds after they were committed. A mount commits every 10
seconds, or at once for sync FILE. The command needs CAP_SYS_ADMIN.`,
		Example: "  scoutfs read-xattr-index -p /mnt/archive -- 7.0.0 7.-1.-1",
		Args:    cobra.MaximumNArgs(2),
		RunE:    func(c *cobra.Command, args []string) error { return runReadXattrIndex(c, args) },
	}
	addPathOption(c)
	addJSONOption(c, "a JSON object for each inode")
	return c
}

func runReadXattrIndex(c *cobra.Command, given []string) (err error) {
	var first format.IocXattrIndexEntry
	last := format.IocXattrIndexEntry{Major: math.MaxUint8, Minor: math.MaxUint64, Ino: math.MaxUint64}
	for i, e := range []*format.IocXattrIndexEntry{&first, &last} {
		if i < len(given) {
			if *e, err = parseIndexPlace(given[i]); err != nil {
				return err
			}
		}
	}
	if last.Less(&first) {
		return fmt.Errorf("first place '%s' is behind the last one '%s': %w", given[0], given[len(given)-1],
			syscall.EINVAL)
	}
	json := wantsJSON(c)
	return onMount(c, func(t *target, out *bufio.Writer) error {
		return printEach(t, "read_xattr_index", t.XattrIndex(first, last), func(e format.IocXattrIndexEntry) error {
			if json {
				return printJSON(out, struct {
					Major uint8  `json:"major"`
					Minor uint64 `json:"minor"`
					Ino   uint64 `json:"ino"`
				}{e.Major, e.Minor, uint64(e.Ino)})
			}
			_, err := fmt.Fprintf(out, "%d.%d = %d\n", e.Major, e.Minor, e.Ino)
			return err
		})
	})
}

// parseIndexPlace decodes MAJOR.MINOR.INO.
func parseIndexPlace(s string) (e format.IocXattrIndexEntry, err error) {
	parts := strings.Split(s, ".")
	if len(parts) != 3 {
		return e, fmt.Errorf("place '%s' in the index is not MAJOR.MINOR.INO: %w", s, syscall.EINVAL)
	}
	var v [3]uint64
	for i, part := range parts {
		if v[i], err = cmdline.Signed("place in the index", part); err != nil {
			return e, err
		}
	}
	if v[0] > math.MaxUint8 {
		return e, fmt.Errorf("place '%s' in the index: major is above %d: %w", s, math.MaxUint8, syscall.EINVAL)
	}
	return format.IocXattrIndexEntry{Major: uint8(v[0]), Minor: v[1], Ino: format.Ino(v[2])}, nil
}
