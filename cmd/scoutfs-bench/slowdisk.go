// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/bench/measure"
	"scoutfs/cmd/cmdline"
)

func newSlowdiskCommand() *cobra.Command {
	var delay time.Duration
	c := &cobra.Command{
		Use:   "slowdisk DIR FILE...",
		Short: "serve files on DIR as disks with latency, for loop devices, until it is unmounted",
		Args:  cobra.MinimumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + spareProcs) // requests sleep in system calls
			return measure.ServeSlowDisks(args[0], args[1:], delay, func() {
				fmt.Fprintln(c.OutOrStdout(), "serving", args[0])
			})
		},
	}
	c.Flags().DurationVar(&delay, "delay", 200*time.Microsecond, "of each read, write and flush")
	cmdline.UseOurParsers(c.Flags().Lookup("delay"))
	return c
}
