// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/daemon"
	"scoutfs/daemon/health"
)

func newUpgradeCommand() *cobra.Command {
	var runDir, program string
	var check int
	c := &cobra.Command{
		Use:   "upgrade [--program FILE] DIR",
		Short: "replace the program that serves a mount, without an unmount",
		Long: `Make the daemon of the mount on DIR run this program, or FILE. Open files, locks,
mappings, working directories and block devices are kept, and applications that wait for
offline data continue to wait. Applications see a short pause. The daemon keeps its
process id.

If the program cannot take the mount over, or the mount cannot be paused within a few
seconds, the command fails and the daemon continues as before. Upgrade the mounts of a
cluster one after the other, the leader last.`,
		Example: "  scoutfs upgrade /mnt/archive",
		Args: func(c *cobra.Command, args []string) error {
			if check != 0 {
				return nil
			}
			return cobra.ExactArgs(1)(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if check != 0 {
				return checkSuccession(c.OutOrStdout(), check, args)
			}
			dir, err := rundir.RealDir(args[0])
			if err != nil {
				return err
			}
			out, say := text.SafeLines(c.OutOrStdout()), text.SafeLines(c.ErrOrStderr())
			return daemon.Upgrade(rundir.Dir(runDir), dir, program, out, say)
		},
	}
	c.Flags().StringVar(&program, "program", "/proc/self/exe", "the new program")
	addRunDirOption(c, &runDir)
	c.Flags().IntVar(&check, "check-state", 0,
		"only say whether this program continues a mount command from this version of the state")
	c.Flags().Lookup("check-state").Hidden = true
	return c
}

// checkSuccession says whether this program can continue a mount command with these arguments.
func checkSuccession(out io.Writer, version int, args []string) error {
	c := newMountCommand()
	if err := c.ParseFlags(args); err != nil {
		return err
	}
	options, _ := c.Flags().GetStringArray("options")
	runDir, _ := c.Flags().GetString("run-dir")
	if err := health.CheckLeases(rundir.Dir(runDir), c.Flags().Arg(1)); err != nil {
		return err
	}
	return daemon.CheckSuccession(out, version, options)
}
