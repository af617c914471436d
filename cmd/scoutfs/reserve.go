// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"time"

	"scoutfs/mount/mountstate"

	"github.com/spf13/cobra"

	"scoutfs/offline/devices"
)

func newReserveCommand() *cobra.Command {
	var test, off, force bool
	var limit time.Duration
	c := &cobra.Command{
		Use:   "reserve [--test [--timeout TIME] | --clear [--force]] META DATA",
		Short: "let the disks fence lost hosts, with persistent reservations",
		Long: `Reserve the SCSI or NVMe disks META and DATA of an unmounted volume. Each mount then
registers a key, and the leader fences a lost host by removing its key. Run the command
once, on one host. On a volume that is reserved already, it only lists the keys.

Each device must be a whole disk, or a multipath device of one. Each host can then have
one mount of the volume, and the original is locked out. With
multipath, each host needs "reservation_key file" in /etc/multipath.conf.

Afterwards run the command with --test on two hosts at once: they fence each other.
Before --clear, switch off or reboot all hosts that were fenced and may still run.`,
		Example: "  scoutfs reserve /dev/mapper/meta /dev/mapper/data",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			r := devices.Reservation{
				RunDir: mountstate.DefaultRunDir, Meta: args[0], Data: args[1],
				Out: c.OutOrStdout(), Warnings: c.ErrOrStderr(),
			}
			switch {
			case test && off, force && !off, c.Flags().Changed("timeout") && !test:
				return usagef("use either --test, with --timeout, or --clear, with --force")
			case off:
				return r.Clear(force)
			case test:
				ctx, cancel := context.WithTimeout(context.Background(), limit)
				defer cancel()
				return r.Test(ctx)
			}
			return r.Enable()
		},
	}
	c.Flags().BoolVar(&test, "test", false, "fence another host that runs the same command, and be fenced by it")
	c.Flags().DurationVar(&limit, "timeout", 2*time.Minute, "how long the test waits for the other host")
	c.Flags().BoolVar(&off, "clear", false, "remove the reservations and all keys")
	c.Flags().BoolVar(&force, "force", false, "clear even if the volume is damaged or lists mounts of other hosts")
	return c
}
