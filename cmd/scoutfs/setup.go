// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/daemon/setup"
)

func newSetupCommand() *cobra.Command {
	var dryRun, remove, mayLackKey bool
	var options []string
	c := &cobra.Command{
		Use:   "setup [--dry-run] [--no-cluster-key] [-o OPTIONS | --remove] META DATA DIR",
		Short: "mount a volume on this host, now and at each boot",
		Long: `Make this host a part of the volume on the devices META and DATA. The command finds the
host's quorum slot by its addresses, and adds a line with stable device names to /etc/fstab.
It enables and starts the fence daemon, the mount on DIR and the archive agent. It prints
what it has changed, and the ports that must be open. If the mount still waits for other
hosts after 15 s, the command says so and succeeds. The host keeps trying without a limit.

Run the same command on each host. It can be repeated, and -o then replaces the options of
the earlier run. It never changes or removes a line that you have written or edited.

A volume without a cluster key is refused unless you give --no-cluster-key. On multipath
devices the line gets lock_revoke_timeout_ms=135000, unless -o has another value.

With --remove it unmounts DIR, removes its line and disables the services. META and DATA
can be left out then. The volume and its quorum slots stay as they are.`,
		Example: "  scoutfs setup -o metrics_addr=:9469 /dev/vg/meta /dev/vg/data /mnt/archive",
		Args: func(c *cobra.Command, args []string) error {
			if remove && len(args) == 1 {
				return nil
			}
			return cobra.ExactArgs(3)(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if remove && options != nil {
				return usagef("use either -o or --remove")
			}
			host, err := setup.ThisHost(c.OutOrStdout(), dryRun)
			if err != nil {
				return err
			}
			v := setup.Volume{Dir: args[len(args)-1], Options: strings.Join(options, ","), MayLackKey: mayLackKey}
			if len(args) == 3 {
				v.Meta = args[0]
				v.Data = args[1]
			}
			if remove {
				return host.Remove(v)
			}
			return host.Add(v)
		},
	}
	c.Flags().BoolVarP(&dryRun, "dry-run", "n", false, "only print what would change")
	c.Flags().BoolVar(&remove, "remove", false, "undo the setup of this host")
	c.Flags().BoolVar(&mayLackKey, "no-cluster-key", false, "accept a volume that has no cluster key")
	c.Flags().StringArrayVarP(&options, "options", "o", nil, "further mount options, separated by commas")
	return c
}
