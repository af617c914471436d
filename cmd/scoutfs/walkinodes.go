// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/client"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
)

// walkHeader is the number of lines between headers.
const walkHeader = 25

func newWalkInodesCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "walk-inodes [-p PATH] {meta_seq|data_seq} FIRST LAST [PATH]",
		Short: "print range of indexed inodes",
		Long: `Print inodes in the order of the last change of their metadata (meta_seq) or contents
(data_seq). FIRST and LAST have the form major[.minor[.ino]], and -1 stands for the
greatest number. PATH may also be the last argument:

  scoutfs walk-inodes meta_seq 0 -1 /mnt/archive

Changes appear when they are committed, for example by sync.`,
		Example: "  scoutfs walk-inodes -p /mnt/archive -- data_seq 81230 -1",
		Args:    argsThenPath(3),
		RunE:    func(c *cobra.Command, args []string) error { return runWalkInodes(c, args[0], args[1], args[2]) },
	}
	addPathOption(c)
	addJSONOption(c, "a JSON object for each inode")
	return c
}

func runWalkInodes(c *cobra.Command, name, from, to string) error {
	index, err := parseIndex(name)
	if err != nil {
		return err
	}
	first, err := parseWalkEntry("first", from)
	if err != nil {
		return err
	}
	last, err := parseWalkEntry("last", to)
	if err != nil {
		return err
	}
	return onMount(c, func(t *target, out *bufio.Writer) error {
		nr, json := 0, wantsJSON(c)
		return printEach(t, "walk_inodes", t.Inodes(index, first, last), func(e format.IocWalkEntry) error {
			defer func() { nr++ }()
			if json {
				return printJSON(out, struct {
					Major uint64 `json:"major"`
					Minor uint32 `json:"minor"`
					Ino   uint64 `json:"ino"`
				}{e.Major, e.Minor, uint64(e.Ino)})
			}
			if nr%walkHeader == 0 {
				fmt.Fprintf(out, "%-20s %-20s %-10s %-20s\n", "#", "major", "minor", "ino")
			}
			_, err := fmt.Fprintf(out, "%-20d %-20d %-10d %-20d\n", nr, e.Major, e.Minor, e.Ino)
			return err
		})
	})
}

func parseIndex(s string) (client.Index, error) {
	switch strings.ToLower(s) {
	case "meta_seq":
		return client.MetaSeq, nil
	case "data_seq":
		return client.DataSeq, nil
	}
	return 0, fmt.Errorf("unknown index '%s', there are meta_seq and data_seq: %w", s, syscall.EINVAL)
}

// parseWalkEntry decodes major[.minor[.ino]]; -1 is the greatest of each.
func parseWalkEntry(what, s string) (e format.IocWalkEntry, err error) {
	parts := strings.Split(s, ".")
	if len(parts) > 3 {
		return e, fmt.Errorf("%s entry '%s' has more than three parts: %w", what, s, syscall.EINVAL)
	}
	var v [3]uint64
	for i, part := range parts {
		if v[i], err = cmdline.Signed(what+" entry", part); err != nil {
			return e, err
		}
	}
	if v[1] == math.MaxUint64 {
		v[1] = math.MaxUint32
	}
	if v[1] > math.MaxUint32 {
		return e, fmt.Errorf("%s entry '%s': minor is above %d: %w", what, s, uint32(math.MaxUint32), syscall.ERANGE)
	}
	return format.IocWalkEntry{Major: v[0], Minor: uint32(v[1]), Ino: format.Ino(v[2])}, nil
}

// argsThenPath accepts n arguments, which the value of -p may follow.
func argsThenPath(n int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) != n+1 {
			return cobra.ExactArgs(n)(c, args)
		}
		if c.Flags().Changed("path") {
			return errors.New("the path is given twice, with -p and as the last argument")
		}
		return c.Flags().Set("path", args[n])
	}
}
