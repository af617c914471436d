// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"scoutfs/mount/mountstate"

	"github.com/spf13/cobra"

	"scoutfs/block"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
)

// offline opens devices that no mount of this host uses, keeps mounts from opening them, and
// calls fn.
func offline(fn func(devs []*block.File) error, paths ...string) error {
	return devices.WithAlone(mountstate.DefaultRunDir, fn, paths...)
}

// addOfflineOption adds -F, by which the caller states that the volume is not mounted.
func addOfflineOption(c *cobra.Command) {
	c.Flags().BoolP("offline", "F", false, "the volume is not mounted on any host; required")
}

func checkOffline(c *cobra.Command) error {
	if yes, _ := c.Flags().GetBool("offline"); !yes {
		return usagef("must specify that the volume is offline with -F")
	}
	return nil
}

// printLines prints a title and lines with labels of the given width.
func printLines(c *cobra.Command, title string, width int, lines []mkfs.Line) error {
	_, err := io.WriteString(c.OutOrStdout(), mkfs.Text(title+" for scoutfs filesystem", width, lines))
	return err
}

func newChangeVersionCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "change-format-version [-V VERS] -F META DATA",
		Short: "change the format version of an unmounted file system",
		Long: `Give the volume on META and DATA a later format version. The change cannot be undone.
Version 2 adds project ids, retention, quota rules and the xattr tag indx; existing files
stay unchanged.

No host may have the volume mounted, and all its mounts must have been unmounted cleanly.
Otherwise the command fails and names the mount. Afterwards every host needs a program
that supports the new version.

Both devices store the version. If the command is interrupted between the two, mounts
refuse the volume until it is run again. If the volume has the version already, nothing is
changed.`,
		Example: "  scoutfs change-format-version -V 2 -F /dev/vg/meta /dev/vg/data",
		Args:    cobra.ExactArgs(2),
		RunE:    runChangeVersion,
	}
	addOfflineOption(c)
	c.Flags().StringP("format-version", "V", "", fmt.Sprintf("new format `VERSION`, default %d", format.MaxVersion))
	addJSONOption(c, "the volume as a JSON object")
	return c
}

func runChangeVersion(c *cobra.Command, args []string) error {
	if err := checkOffline(c); err != nil {
		return err
	}
	vers := uint64(format.MaxVersion)
	if c.Flags().Changed("format-version") {
		text, _ := c.Flags().GetString("format-version")
		var err error
		if vers, err = cmdline.Number("--format-version", text); err != nil {
			return err
		}
	}
	return offline(func(devs []*block.File) error {
		s, changed, err := mkfs.ChangeVersion(devs[0], devs[1], vers)
		switch {
		// like the original, which prints the reason on stdout
		case errors.Is(err, syscall.EPERM), errors.Is(err, syscall.EINVAL):
			fmt.Fprintln(c.OutOrStdout(), err)
			return errnoIn(err)
		case err != nil:
			return err
		case wantsJSON(c):
			return printJSON(c.OutOrStdout(), volumeJSON(args[0], args[1], s))
		case !changed:
			_, err := fmt.Fprintf(c.OutOrStdout(), "both devices have format version %d already, nothing was changed\n",
				vers)
			return err
		}
		return printLines(c, "Successfully updated format version", 22, []mkfs.Line{
			{"meta device path:", args[0]}, {"data device path:", args[1]}, {"fsid:", fmt.Sprintf("%x", s.Hdr.Fsid)},
			{"uuid:", format.UUIDString(s.UUID)}, {"format version:", fmt.Sprint(s.FmtVers)},
		})
	}, args...)
}

func newChangeQuorumCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "change-quorum-config -Q NR,ADDR,PORT [-Q ..] {-p DIR [--wait] | -F META}",
		Short: "change the quorum slots of a file system",
		Long: `Replace all quorum slots of a volume with the given slots. Slots that stay must be given
again. Voting mounts then select one of the new slots with their option quorum_slot_nr.
ADDR is an address or a host name, as for mkfs.

With -p the volume stays mounted, and only a host that gains or loses a slot mounts again:

  to add a member      run the command, then mount the volume on the new host
  to retire a member   unmount the volume on its host, then run the command
  to replace a member  unmount, run the command with the new address, and mount there

The command refuses to change a slot that is mounted, and refuses slots among which the
running members would be no majority. With --wait it reaches such slots step by step
instead: it prints which host has to mount or unmount next, and waits for that. Run it on a
mount that stays. You can interrupt the command and repeat it, also on another host.

All mounts must answer or be fenced, and none may run the original or a release up to 0.3.

With -F the command works on the metadata device META, and can also move the slots between
IPv4 and IPv6. No host may have the volume mounted, and all its mounts must have been
unmounted cleanly. Otherwise the command fails and names the mount. To reclaim a dead mount,
mount and unmount the volume once more.

That does not help if hosts are gone for good. Then --dead-slot declares the mounts of one
slot dead, and --all-dead all mounts that the volume records. Be sure that they cannot write
to the devices any more: a host may be alive and only unreachable. The command refuses a
volume to which it sees a mount write.

If too few hosts are left for an election, run scoutfs umount -f on those that remain, and
then this command with --all-dead. The volume mounts with its new slots, and has all changes
that the dead mounts had committed.

If the volume has these slots already, they are not changed.`,
		Example: `  scoutfs change-quorum-config -Q 0,10.0.0.1,12345 -Q 1,10.0.0.2,12345 \
    -Q 2,10.0.0.9,12345 -p /mnt/archive
  scoutfs change-quorum-config --dead-slot 2 -Q 0,10.0.0.1,12345 -F /dev/vg/meta
  scoutfs change-quorum-config --all-dead -Q 0,10.0.0.1,12345 -F /dev/vg/meta`,
		Args: func(c *cobra.Command, args []string) error {
			switch {
			case c.Flags().Changed("path"):
				return cobra.MaximumNArgs(1)(c, args)
			case c.Flags().Changed("offline"):
				return cobra.ExactArgs(1)(c, args)
			case len(args) > 0:
				return checkOffline(c)
			}
			return nil
		},
		RunE: runChangeQuorum,
	}
	c.Flags().StringP("path", "p", "", "change the mounted volume that has the directory `DIR`")
	c.Flags().Bool("wait", false, "with -p: go step by step, and wait for hosts to mount and unmount")
	addRunDirOption(c, new(string))
	c.Flags().BoolP("offline", "F", false, "the volume is not mounted on any host")
	c.Flags().StringArrayP("quorum-slot", "Q", nil,
		"address of quorum slot NR 0..14, as `NR,ADDR,PORT`; may be repeated")
	c.Flags().IntSlice("dead-slot", nil,
		"the last mount of slot `NR` died on a host that is switched off or fenced; may be repeated")
	c.Flags().Bool("all-dead", false, "all mounts that did not unmount are dead, also those without a slot")
	addJSONOption(c, "the new slots as a JSON object")
	return c
}

func runChangeQuorum(c *cobra.Command, args []string) error {
	has := c.Flags().Changed
	path, _ := c.Flags().GetString("path")
	_, err := os.Readlink(path + "/") // unlike stat, it does not wait for a mount
	switch {
	case errors.Is(err, syscall.ENOTDIR):
		return usagef("must specify that the volume is offline with -F, or name a directory of its mount")
	case has("path") && (len(args) > 0 || has("offline") || has("dead-slot") || has("all-dead")):
		return usagef("-p is for a mounted volume: leave out META, -F, --dead-slot and --all-dead")
	case has("path"):
		return changeQuorumOnline(c)
	case has("wait"):
		return usagef("--wait is for a mounted volume: name it with -p DIR")
	}
	if err := checkOffline(c); err != nil {
		return err
	}
	given, _ := c.Flags().GetStringArray("quorum-slot")
	slots, err := parseSlots(given, func(s string) { fmt.Fprintln(c.ErrOrStderr(), s) })
	if err != nil {
		return err
	}
	change := devices.SlotChange{Slots: slots, Notes: c.ErrOrStderr()}
	change.Dead, _ = c.Flags().GetIntSlice("dead-slot")
	change.AllDead, _ = c.Flags().GetBool("all-dead")
	return offline(func(devs []*block.File) error {
		s, changed, err := change.Apply(devs[0])
		switch {
		case err != nil:
			return err
		case wantsJSON(c):
			return printJSON(c.OutOrStdout(), volumeJSON(args[0], "", s))
		case !changed:
			done := "nothing was changed"
			if change.AllDead || len(change.Dead) > 0 {
				done = "the dead mounts are recorded"
			}
			_, err := fmt.Fprintf(c.OutOrStdout(),
				"quorum config version %d has these slots already, %s\n", s.Quorum.Version, done)
			return err
		}
		return printLines(c, "Successfully changed quorum config", 24, append([]mkfs.Line{
			{"meta device path:", args[0]}, {"fsid:", fmt.Sprintf("%x", s.Hdr.Fsid)},
			{"uuid:", format.UUIDString(s.UUID)},
		}, mkfs.QuorumLines(s)...))
	}, args...)
}

func newPrepareDataCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "prepare-empty-data-device [-c] [-f] META DATA",
		Short: "give an unmounted file system without file data a new data device",
		Long: `Make DATA the data device of the volume on META, instead of the old one. The old device is
not needed, but no file may have data on it: remove files, or archive and release them.
The new device must be at least as large as the old one; resize-devices makes additional
space usable. The old device looks like the volume's until the new one has been mounted,
and for the original also after that: wipe it.

No host may have the volume mounted, and all its mounts must have been unmounted cleanly.
Otherwise the command fails and names the mount. The command refuses a device with other
contents unless -f is given.

With -c nothing is written, and DATA may be left out: the command only checks the volume
and the device. It exits with 0 if they are suitable, and with 1 if they are not.`,
		Example: `  scoutfs prepare-empty-data-device -c /dev/vg/meta
  scoutfs prepare-empty-data-device /dev/vg/meta /dev/new/data`,
		Args: cobra.RangeArgs(1, 2),
		RunE: runPrepareData,
	}
	c.Flags().BoolP("check", "c", false, "only check, write nothing")
	c.Flags().BoolP("force", "f", false, "do not check DATA for existing contents")
	addJSONOption(c, "the volume as a JSON object")
	return c
}

func runPrepareData(c *cobra.Command, args []string) error {
	check, _ := c.Flags().GetBool("check")
	force, _ := c.Flags().GetBool("force")
	if len(args) == 1 && !check {
		return usagef("accepts 2 arg(s), received 1")
	}
	w := c.OutOrStdout()
	if check {
		err := offline(func(devs []*block.File) error {
			var data block.Device
			if len(devs) > 1 {
				data = devs[1]
			}
			_, err := mkfs.CheckEmptyData(devs[0], data, force)
			return err
		}, args...)
		if err != nil {
			fmt.Fprintln(w, err)
			return errReported
		}
		_, err = fmt.Fprintln(w, "All checks passed.")
		return err
	}
	return offline(func(devs []*block.File) error {
		s, err := mkfs.PrepareData(devs[0], devs[1], force)
		if err != nil {
			return err
		}
		devices.UpdateFarSpare(c.ErrOrStderr(), devs[0], devs[1])
		if wantsJSON(c) {
			if s, err = block.ReadSuper(devs[0]); err != nil { // the super block of the data device lacks some fields
				return err
			}
			return printJSON(w, volumeJSON(args[0], args[1], s))
		}
		return printLines(c, "Successfully initialized empty data device", 24, mkfs.DeviceLines(args[0], args[1], s))
	}, args...)
}
