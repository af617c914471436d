// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/daemon"
)

func newUmountCommand() *cobra.Command {
	var force, lazy bool
	var runDir string
	c := &cobra.Command{
		Use:   "umount [-f] DIR",
		Short: "unmount a volume and wait until its daemon has ended",
		Long: `Unmount the volume on DIR. The command returns when the mount's daemon has committed all
changes, left the cluster, and exited. A mount that still waits for a server is abandoned.
If applications use the volume, the command fails and names them.

Quorum members that a majority needs can only leave together: unmount all hosts at the
same time, otherwise the last ones wait for each other. If another mount of this host
needs the member, the command returns after the commit, and the unmount of the last mount
waits for both daemons.

With -f the unmount is forced: the mount writes nothing more, uncommitted changes are lost
as in a crash, and the cluster's server fences the mount. A forced unmount always finishes
soon, whatever state the mount is in.`,
		Example: "  scoutfs umount /mnt/archive",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			dir, err := rundir.RealDir(args[0])
			if err != nil {
				return err
			}
			if force {
				return daemon.ForceUnmount(rundir.Dir(runDir), dir)
			}
			return daemon.Unmount(rundir.Dir(runDir), dir, lazy, text.SafeLines(c.ErrOrStderr()))
		},
	}
	c.Flags().BoolVarP(&force, "force", "f", false, "forced unmount: lose uncommitted changes")
	c.Flags().BoolVarP(&lazy, "lazy", "l", false, "detach from the tree now, end when no file is open any more")
	addRunDirOption(c, &runDir)
	return c
}
