// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/cmd/cmdline"
	"scoutfs/daemon"
	"scoutfs/mount"
)

func newMountCommand() *cobra.Command {
	a := daemon.Args{Version: version()}
	c := &cobra.Command{
		Use:   "mount [-f] -o metadev_path=META[,quorum_slot_nr=N][,OPTION...] DATA DIR",
		Short: "mount a volume on a directory",
		Long: `Mount the volume whose data device is DATA on the directory DIR. The command returns when
the volume can be used; a daemon then serves it until it is unmounted. Devices are block
devices or plain files.

Without quorum_slot_nr the mount is a plain client, and waits until a mount with a slot
runs the server. With quorum_slot_nr=auto it takes the slot whose address this host has,
now or later. With -o ro, a volume that was unmounted cleanly also mounts from
read-only devices, such as a snapshot, without a quorum and a network. Options:

` + mount.OptionsHelp() + `  plainroot                       show / as the mount's root; paths of users are slower
  ro, nosuid, nodev, noexec, ...  the generic options of mount(8), also with remount
  context=... and similar         for SELinux

Numbers in parentheses are defaults. Values with commas need double quotes. If this
program is installed as /sbin/mount.scoutfs, mount(8) and /etc/fstab can use it:

  /dev/vg/data /mnt scoutfs metadev_path=/dev/vg/meta,quorum_slot_nr=0,_netdev`,
		Example: "  scoutfs mount -o metadev_path=/dev/vg/meta,quorum_slot_nr=0 /dev/vg/data /mnt/archive",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			a.Data, a.Dir, a.Say = args[0], args[1], c.ErrOrStderr()
			if a.Foreground || programOf(c).IsDaemon() || a.Supervise != "" {
				a.Say = newDaemonLog(a.Say, "mount", a.Dir)
				c.Root().SetErr(a.Say)
			} else {
				a.Say = text.SafeLines(a.Say)
			}
			if err := programOf(c).Mount(a); err != daemon.ErrReported {
				return err
			}
			return errReported
		},
	}
	c.Flags().BoolVarP(&a.Foreground, "foreground", "f", false, "serve in the foreground; log to standard error")
	c.Flags().StringArrayVarP(&a.Options, "options", "o", nil, "comma separated mount options; may be repeated")
	addRunDirOption(c, &a.RunDir)
	addRegistryOption(c, &a.RegistryDir)
	c.Flags().BoolVarP(&a.Verbose, "verbose", "v", false, "log more")
	c.Flags().Uint32Var(&a.CacheMiB, "cache-size", 0, "memory for caches: `SIZE` in MiB or with a unit, "+
		"half for metadata blocks, half for items; overrides the option cache_size_mb")
	c.Flag("cache-size").Value = cmdline.Mebibytes{Value: c.Flag("cache-size").Value}
	c.Flags().Var(&a.Transport, "transport", "how requests come from the kernel")
	c.Flags().StringVar(&a.Supervise, "supervise", "", "mount only after the daemon with this ID has died")
	c.Flags().Lookup("supervise").Hidden = true
	return c
}

// newWhileAliveCommand makes the command of scoutfs-alive@.service.
func newWhileAliveCommand() *cobra.Command {
	var runDir string
	c := &cobra.Command{
		Use:    "while-alive DIR",
		Short:  "run until the daemon of a mount no longer serves it",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return daemon.WhileAlive(rundir.Dir(runDir), args[0], slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil)))
		},
	}
	addRunDirOption(c, &runDir)
	return c
}

// helperArgs turns the arguments of mount(8), DATA DIR [-sfnv] [-N namespace] [-o options] [-t
// type], into those of the mount command. They are nil if mount(8) only pretends to mount.
// namespace is the file of the mount namespace for the mount; empty for the current one.
func helperArgs(args []string) (out []string, namespace string) {
	out = []string{"mount"}
	var operands []string
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-o" && i+1 < len(args):
			i++
			out = append(out, "-o", args[i])
		case arg == "-N" && i+1 < len(args):
			i++
			namespace = args[i]
		case arg == "-t" && i+1 < len(args):
			i++
		case arg == "-h" || arg == "--help":
			return []string{"mount", "--help"}, ""
		case arg == "-f":
			return nil, ""
		case strings.HasPrefix(arg, "-") && arg != "-":
			// -s sloppy, -n no mtab and -v verbose have no effect.
		default:
			operands = append(operands, arg)
		}
	}
	return append(out, operands...), namespace
}
