// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/rundir"
	"scoutfs/mount"
	"scoutfs/ublk"
)

func newBlockCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "block COMMAND",
		Short: "use files as block devices",
		Long: `Make files of a mounted volume block devices, which the mount's daemon serves through the
kernel's ublk driver. All commands need root.`,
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
		sub.Flags().String("run-dir", mount.DefaultRunDir, "directory of the status tree")
		sub.PreRunE = func(*cobra.Command, []string) error {
			if os.Geteuid() != 0 {
				return fmt.Errorf("only root can use block devices: %w", syscall.EPERM)
			}
			return nil
		}
		prepare(sub)
		c.AddCommand(sub)
	}
	return c
}

func runDirOf(c *cobra.Command) string { return c.Flag("run-dir").Value.String() }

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
		Long: `Make FILE the block device /dev/ublkbN. Until it is detached, programs on all mounts can
read the file, but get ETXTBSY if they try to change, release or remove it. If the daemon
dies, requests wait until the volume is mounted again on this host.`,
		Example: "  truncate -s 100G /mnt/archive/disk.img\n  mkfs.xfs $(scoutfs block attach /mnt/archive/disk.img)",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			d, err := attachBlock(runDirOf(c), args[0], r)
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
	c.Flag("sector-size").Value = byteCount{c.Flag("sector-size").Value}
	c.Flags().IntVar(&r.Queues, "queues", 0, "`NUMBER` of queues (default one for each CPU, at most 4)")
	c.Flags().BoolVar(&r.Sparse, "sparse", false, "accept a file whose holes are larger than the volume's free space")
	c.Flags().BoolVar(&r.Archived, "archived", false, "accept a file with archived data, for which requests wait")
	return c
}

func attachBlock(runDir, path string, r ublk.Request) (ublk.Record, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return ublk.Record{}, err
	}
	defer unix.Close(fd) // keeps the mount until the daemon has the device
	var st unix.Stat_t
	var fs unix.Statfs_t
	if err := errors.Join(unix.Fstat(fd, &st), unix.Fstatfs(fd, &fs)); err != nil {
		return ublk.Record{}, err
	}
	if r.File, err = rundir.RealDir(path); err != nil {
		return ublk.Record{}, err
	}
	r.Ino = format.Ino(st.Ino)
	for _, m := range rundir.Dir(runDir).Records() {
		if m.Dev != fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)) || m.HeldBelow > 0 || !m.Lives() || !hasRid(path, m.ID) {
			continue
		}
		if fs.Flags&unix.ST_RDONLY != 0 {
			return ublk.Record{}, fmt.Errorf("its mount is read-only, and so cannot mark it as attached: %w", syscall.EROFS)
		}
		return askBlocks(runDir, m.ID, blockRequest{Attach: &r})
	}
	return ublk.Record{}, fmt.Errorf("it is not in a mounted ScoutFS file system: %w", syscall.ENOTTY)
}

// hasRid reports whether path lies in the mount with an ID. A daemon that stays for its devices after an unmount
// has left its device number to the next mount, which may be of another volume.
func hasRid(path, id string) bool {
	t, err := openTarget(path, syscall.O_RDONLY)
	if err != nil {
		return false
	}
	defer t.close()
	more, err := t.StatfsMore()
	return err == nil && mount.StatusID(more.Fsid, format.Rid(more.Rid)) == id
}

func newBlockDetach() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:   "detach [-f] DEVICE|FILE",
		Short: "remove a block device",
		Long: `Write what the kernel has cached of the device, commit, and remove it. The command fails if
the device is mounted or open. FILE is the name that scoutfs block list shows.`,
		Example: "  scoutfs block detach /dev/ublkb0",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			d, err := detachBlock(runDirOf(c), args[0], force)
			if err != nil {
				return fmt.Errorf("cannot detach %s: %w", args[0], err)
			}
			if wantsJSON(c) {
				return printJSON(c.OutOrStdout(), describeBlock(d, "detached"))
			}
			return nil
		},
	}
	c.Flags().BoolVarP(&force, "force", "f", false, "also if it is in use or has no daemon: its users get errors and lose what they have not written")
	return c
}

func detachBlock(runDir, name string, force bool) (*ublk.Record, error) {
	list, err := ublk.List(runDir)
	if err != nil {
		return nil, err
	}
	if name, err = rundir.RealDir(name); err != nil {
		return nil, err
	}
	for _, d := range list {
		switch {
		case d.Device() != name && d.File != name:
			continue
		case !d.Served && force:
			return &d, d.Abandon(runDir)
		case !d.Served:
			return nil, fmt.Errorf("its daemon has died: mount the volume again, or make its requests fail with --force: %w", syscall.ENOTCONN)
		case !force:
			if err := flushUnused(d.Device()); err != nil {
				return nil, err
			}
		}
		_, err := askBlocks(runDir, d.Mount, blockRequest{Detach: d.Token})
		return &d, err
	}
	return nil, fmt.Errorf("it is not attached, see scoutfs block list: %w", syscall.ENODEV)
}

// flushUnused writes the kernel's cache of a device that no program or mount uses. It waits a second for users like udev.
func flushUnused(device string) error {
	for tries := 0; ; tries++ {
		user := deviceUser(device)
		if user == "" {
			fd, err := unix.Open(device, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
			if err == nil {
				err = errors.Join(unix.Fsync(fd), unix.Close(fd))
			}
			if err == nil {
				return nil
			}
			if err != unix.EBUSY {
				return fmt.Errorf("flush it: %w; --force detaches it anyway", err)
			}
			user = "a mount or another device"
		}
		if tries == 10 {
			return fmt.Errorf("it is in use by %s: end that, or use --force: %w", user, syscall.EBUSY)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// deviceUser names a process that has a device or one of its partitions open.
func deviceUser(device string) string {
	fds, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, fd := range fds {
		if to, _ := os.Readlink(fd); to == device || strings.HasPrefix(to, device+"p") {
			return "process " + strings.Split(fd, "/")[2]
		}
	}
	return ""
}

func newBlockList() *cobra.Command {
	return &cobra.Command{
		Use:     "list [--json]",
		Short:   "list the block devices of this host",
		Long:    `List the block devices of all mounts of this host. A device is live, or waiting if its daemon has died.`,
		Example: "  scoutfs block list --json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			list, err := ublk.List(runDirOf(c))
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
			fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\n", d.Device(), state, mode, d.Size, d.File)
		} else if err := printJSON(out, describeBlock(&d, state)); err != nil {
			return err
		}
	}
	return w.Flush()
}
