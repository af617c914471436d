// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"

	"scoutfs/bench/figures"

	"github.com/spf13/cobra"
)

func newFiguresCommand() *cobra.Command {
	var o figures.Options
	var jsonFile string
	c := &cobra.Command{
		Use:   "figures --directory=DIR --scoutfs=PROGRAM",
		Short: "measure the ratios that the project promises, and print a table",
		Long: `Measure, in turn with what they are compared with, the figures that the project
promises: the ring against fio, the file system without FUSE, metadata and data
through FUSE against a file system that answers from memory and against ext4,
memory, and growth to 10 million files.
It takes about 90 minutes, and needs root, fio, losetup, mkfs.ext4, tar,
taskset, ip and nsenter.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if !(o.Scale > 0 && o.Scale <= 100) {
				return usageError{fmt.Errorf("--scale=%v: it must be above 0 and at most 100", o.Scale)}
			}
			if o.Self, err = os.Executable(); err != nil {
				return err
			}
			o.Progress = func(s string) { fmt.Fprintln(c.ErrOrStderr(), s) }
			if jsonFile == "" {
				return figures.Run(c.Context(), c.OutOrStdout(), o)
			}
			var results bytes.Buffer
			o.JSON = &results
			err = figures.Run(c.Context(), c.OutOrStdout(), o)
			return errors.Join(err, os.WriteFile(jsonFile, results.Bytes(), 0o644))
		},
	}
	c.Flags().StringVar(&o.Directory, "directory", ".", "for scratch files, on ext4 with 20 GiB free")
	c.Flags().StringVar(&o.Scoutfs, "scoutfs", "bin/scoutfs", "the scoutfs program")
	c.Flags().IntVar(&o.Rounds, "rounds", 5, "of each figure")
	c.Flags().StringVar(&o.Only, "only", "", "comma separated parts or rows: "+strings.Join(figures.Names(), ", "))
	c.Flags().BoolVar(&o.Short, "short", false, "small jobs, to see whether everything works")
	c.Flags().Float64Var(&o.Scale, "scale", 1, "multiplies the numbers of files and the sizes of data")
	c.Flags().StringVar(&jsonFile, "json-file", "", "also write the results to this file, as JSON")
	return c
}
