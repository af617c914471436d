// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"scoutfs/client/rundir"
)

func newSysfsBindCommand() *cobra.Command {
	var runDir string
	c := &cobra.Command{
		Use:   "sysfs-bind [--run-dir DIR] COMMAND [ARGUMENT...]",
		Short: "run a program that looks for /sys/fs/scoutfs",
		Long: `Run COMMAND with the status trees of all mounts of this host in /sys/fs/scoutfs, where the
kernel module has them: archive software and S3 gateways read the format version and the
quorum status there. COMMAND gets a mount namespace of its own, so that other programs see
/sys as before.`,
		Example: "  scoutfs sysfs-bind versitygw --access KEY --secret SECRET scoutfs /mnt/archive",
		Args:    cobra.MinimumNArgs(1),
		RunE:    func(_ *cobra.Command, args []string) error { return rundir.Dir(runDir).ExecWithSysfs(args) },
	}
	c.Flags().SetInterspersed(false) // COMMAND has options of its own
	addRunDirOption(c, &runDir)
	return c
}
