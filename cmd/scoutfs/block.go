// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"os"
	"syscall"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/cmd/cmdline"
	"scoutfs/daemon"
	"scoutfs/daemon/ublk"
	"scoutfs/format"
)

func newBlockCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "block COMMAND",
		Short: "use files as block devices",
		Long: `Use files of a mounted volume as block devices, which the mount's daemon serves through
the kernel's ublk driver. All commands need root.`,
		Example: `  scoutfs block attach /mnt/archive/disk.img
  scoutfs block detach /dev/ublkb0`,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return &unknownCommandError{args[0]}
			}
			return c.Help()
		},
	}
	for _, sub := range []*cobra.Command{newBlockAttach(), newBlockDetach(), newBlockList()} {
		addJSONOption(sub, "JSON, an object for each device")
		addRunDirOption(sub, new(string))
		sub.PreRunE = func(*cobra.Command, []string) error {
			if os.Geteuid() != 0 {
				return fmt.Errorf("only root can use block devices: run the command as root: %w",
					text.Explained(syscall.EPERM))
			}
			return nil
		}
		prepare(sub)
		c.AddCommand(sub)
	}
	return c
}

// blockJSON is a device as --json prints it.
type blockJSON struct {
	Device     string     `json:"device"`
	State      string     `json:"state"`
	File       string     `json:"file"`
	Ino        format.Ino `json:"ino"`
	Mount      string     `json:"mount"`
	Size       int64      `json:"size"`
	SectorSize int        `json:"sector_size"`
	Queues     int        `json:"queues"`
	ReadOnly   bool       `json:"read_only"`
}

func describeBlock(r *ublk.Record, state string) blockJSON {
	return blockJSON{r.Device(), state, r.File, r.Ino, r.Mount, r.Size, r.SectorSize, r.Queues, r.ReadOnly}
}

func newBlockAttach() *cobra.Command {
	var r ublk.Request
	c := &cobra.Command{
		Use:   "attach [--read-only] [--number N] FILE",
		Short: "make a file a block device, and print its name",
		Long: `Attach FILE as the block device /dev/ublkbN. Until it is detached, applications on all
mounts can read the file, but get ETXTBSY if they try to change, release or remove it. If
the daemon dies, requests wait until the volume is mounted again on this host.`,
		Example: "  truncate -s 100G /mnt/archive/disk.img\n  mkfs.xfs $(scoutfs block attach /mnt/archive/disk.img)",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			d, err := daemon.AttachBlock(runDirOf(c), args[0], r)
			if err != nil {
				return fmt.Errorf("cannot attach %s: %w", args[0], err)
			}
			if wantsJSON(c) {
				return printJSON(c.OutOrStdout(), describeBlock(&d, "live"))
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), d.Device())
			return err
		},
	}
	c.Flags().BoolVarP(&r.ReadOnly, "read-only", "r", false, "refuse writes")
	c.Flags().IntVar(&r.Number, "number", -1, "`N` of /dev/ublkbN; -1 takes a free one")
	c.Flags().IntVar(&r.SectorSize, "sector-size", format.SmallSize, "`BYTES` of a logical sector, 512 or 4096")
	c.Flag("sector-size").Value = cmdline.ByteCount{Value: c.Flag("sector-size").Value}
	c.Flags().IntVar(&r.Queues, "queues", 0, "`NUMBER` of queues (default one for each CPU, at most 4)")
	c.Flags().BoolVar(&r.Sparse, "sparse", false, "accept a file whose holes are larger than the volume's free space")
	c.Flags().BoolVar(&r.Archived, "archived", false, "accept a file with archived data, for which requests wait")
	return c
}

func newBlockDetach() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:   "detach [-f] DEVICE|FILE",
		Short: "remove a block device",
		Long: `Write back the data that the kernel has cached for the device, commit it, and remove the
device. The command fails if the device is mounted or open. FILE is the name that scoutfs
block list shows.`,
		Example: "  scoutfs block detach /dev/ublkb0",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			d, err := daemon.DetachBlock(runDirOf(c), args[0], force)
			if err != nil {
				return fmt.Errorf("cannot detach %s: %w", args[0], err)
			}
			if wantsJSON(c) {
				return printJSON(c.OutOrStdout(), describeBlock(d, "detached"))
			}
			return nil
		},
	}
	c.Flags().BoolVarP(&force, "force", "f", false,
		"also if it is in use or has no daemon: its users get errors and lose what they have not written")
	return c
}

func newBlockList() *cobra.Command {
	return &cobra.Command{
		Use:   "list [--json]",
		Short: "list the block devices of this host",
		Long: `List the block devices of all mounts of this host. The state of a device is live, or
waiting if its daemon has died.`,
		Example: "  scoutfs block list --json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			list, err := ublk.List(string(runDirOf(c)))
			if err != nil {
				return err
			}
			return printBlocks(c.OutOrStdout(), list, wantsJSON(c))
		},
	}
}

func printBlocks(out io.Writer, list []ublk.Record, asJSON bool) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if !asJSON {
		fmt.Fprintln(w, "DEVICE\tSTATE\tMODE\tBYTES\tFILE")
	}
	for _, d := range list {
		state, mode := "waiting", "rw"
		if d.Served {
			state = "live"
		}
		if d.ReadOnly {
			mode = "ro"
		}
		if !asJSON {
			fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\n", d.Device(), state, mode, d.Size, text.SafeName(d.File))
		} else if err := printJSON(out, describeBlock(&d, state)); err != nil {
			return err
		}
	}
	return w.Flush()
}
