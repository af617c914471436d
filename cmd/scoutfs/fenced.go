// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/daemon/daemonlog"
	"scoutfs/daemon/fenced"
)

func newFencedCommand() *cobra.Command {
	var runDir string
	c := &cobra.Command{
		Use:   "fenced",
		Short: "run the fence agent for mounts that the server has to fence",
		Long: `Watch the fence requests of all mounts on this host, and run a program for each: the fence
agent. The agent must make sure that one mount can write to neither device any more. Run
this daemon on every host that has a mount with a quorum slot. Mounts of the leader's own
host need no agent while that host runs.

The configuration is a piece of shell script, /etc/scoutfs/scoutfs-fenced.conf or the file
that SCOUTFS_FENCED_CONFIG_FILE names. It sets:

  SCOUTFS_FENCED_RUN       the agent, required
  SCOUTFS_FENCED_RUN_ARGS  its arguments
  SCOUTFS_FENCED_DELAY     seconds between checks for requests (` + fenced.DefaultDelay + `); mounts of this
                           implementation also call when they have one
  SCOUTFS_FENCED_TRUST     1: trust the agent although it looks in /sys/fs/scoutfs

The configuration may export other variables that the agent needs. On SIGHUP the daemon
reads it again. The agent gets these variables in its environment:

  SCOUTFS_FENCED_REQ_RID   id of the mount, 16 hexadecimal digits
  SCOUTFS_FENCED_REQ_IP    address of its host

The agent must exit with 0 only if that mount cannot write any more: the mount was
unmounted or killed, or its host is off or cut off from the devices. It does not matter
whether the agent caused that. Any other exit code means that the agent failed. It then
runs again, also on other members. It should take much less than 30 seconds. It may run for several
mounts at the same time, for several leaders, and again for the same mount. It is killed
when its request is gone, or when the mount is fenced in another way.

An agent of the kernel module looks for the mount in /sys/fs/scoutfs, finds none, and reports
success. The daemon refuses such an agent, and says so in its log and in scoutfs health.`,
		Example: "  SCOUTFS_FENCED_CONFIG_FILE=./trial.conf scoutfs fenced",
		Args:    cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error {
			out := newDaemonLog(c.ErrOrStderr(), "fenced")
			c.Root().SetErr(out)
			d, err := fenced.New(fenced.Options{
				RunDir: runDir, Log: slog.New(slog.NewTextHandler(out, nil)),
				Output: daemonlog.AgentOutput{Output: out},
			})
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGTERM, syscall.SIGINT)
			defer stop()
			again := make(chan os.Signal, 1)
			signal.Notify(again, syscall.SIGHUP)
			defer signal.Stop(again)
			d.Serve(ctx, again)
			return nil
		},
	}
	addRunDirOption(c, &runDir)
	return c
}
