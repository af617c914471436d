// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/cluster/messages"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
)

func newResizeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "resize-devices [-p PATH] [-m SIZE] [-d SIZE]",
		Short: "make a mounted file system use more of its devices",
		Long: `Make the volume use more of its metadata or data device, while it is mounted. All mounts
can use the new space at once.

Grow the devices first, and rescan them on every host. The command changes nothing if a mount
sees a smaller device or does not answer, and names that mount. Mounts of the original and
of releases up to 0.3 cannot report their sizes. If other hosts have such mounts, check the
sizes there and add --trust-older-mounts.

A size is that of the whole device, in bytes or with a unit as in 1.5T. It is rounded down
to 64 KiB for the metadata and to 4 KiB for the data device. A size that is missing or 0
leaves the device unchanged.

A volume cannot shrink. A size that it already has changes nothing, so the command can be
repeated if it was interrupted.`,
		Example: `  lvextend -L 2T /dev/vg/data
  scoutfs resize-devices -p /mnt/archive -d $(blockdev --getsize64 /dev/vg/data)`,
		Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error { return runResize(c) },
	}
	c.Flags().StringP("meta-size", "m", "", "use `SIZE` bytes of the metadata device")
	c.Flags().StringP("data-size", "d", "", "use `SIZE` bytes of the data device")
	c.Flags().Bool("trust-older-mounts", false, "the mounts that cannot report their sizes see the new ones")
	addRunDirOption(c, new(string))
	addPathOption(c)
	return c
}

func runResize(c *cobra.Command) error {
	var r format.NetResize
	var err error
	if r.MetaBlocks, err = newBlocks(c, "meta-size", format.LargeShift); err != nil {
		return err
	}
	if r.DataBlocks, err = newBlocks(c, "data-size", format.SmallShift); err != nil {
		return err
	}
	t, err := openTarget(pathOrWorkDir(c), syscall.O_RDONLY)
	if err != nil {
		return err
	}
	defer t.close()
	asked := r
	if _, isOlder := resizeRefusal(c); isOlder {
		fmt.Fprintln(c.ErrOrStderr(), "warning: the daemon of this mount is too old to make sure that all mounts "+
			"see the new size: check that on each host")
	} else if trusts, _ := c.Flags().GetBool("trust-older-mounts"); trusts {
		asked.MetaBlocks |= messages.TrustOlderMounts
	}
	var errno syscall.Errno
	if err := t.ResizeDevices(asked); !errors.As(err, &errno) {
		return t.failed("resize_devices", err)
	}
	refusal, _ := resizeRefusal(c)
	switch why, fits := strings.CutSuffix(refusal, ": "+errno.Error()+"\n"); {
	case fits:
		return fmt.Errorf("%s: %w", why, errno)
	case errno == syscall.EINVAL:
		return whyNotResized(t, &r)
	case errno == syscall.EAGAIN, errno == syscall.EOPNOTSUPP:
		return fmt.Errorf("a mount has not confirmed the new size: the log of this mount says what to do: %w", errno)
	}
	return t.failed("resize_devices", errno)
}

// resizeRefusal returns why the daemon has refused its last resize, if its status tree can be
// found.
func resizeRefusal(c *cobra.Command) (why string, isOlder bool) {
	r, err := runDirOf(c).RecordOf(pathOrWorkDir(c))
	if err != nil || r == nil {
		return "", false
	}
	_, noTree := os.Stat(filepath.Join(r.StatusTree(), "rid"))
	b, err := os.ReadFile(filepath.Join(r.StatusTree(), messages.ResizeErrorFile))
	return string(b), noTree == nil && errors.Is(err, os.ErrNotExist)
}

// newBlocks returns the size of an option in blocks. 0, the value without the option, leaves the
// device unchanged.
func newBlocks(c *cobra.Command, option string, shift uint) (uint64, error) {
	if !c.Flags().Changed(option) {
		return 0, nil
	}
	text, _ := c.Flags().GetString(option)
	size, err := cmdline.Size("--"+option, text)
	if err != nil {
		return 0, err
	}
	blocks := size >> shift
	if blocks == 0 && size > 0 {
		return 0, fmt.Errorf("--%s '%s' is less than a block of %d bytes: %w", option, text, 1<<shift, syscall.EINVAL)
	}
	if size != blocks<<shift {
		fmt.Fprintf(c.OutOrStdout(), "--%s %d is not a multiple of %d bytes, using %d\n", option, size, 1<<shift,
			blocks<<shift)
	}
	return blocks, nil
}

// whyNotResized explains EINVAL, the only error number that the leader returns.
func whyNotResized(t *target, r *format.NetResize) error {
	s, err := t.StatfsMore()
	if err != nil {
		return fmt.Errorf("the volume's leader refuses the new sizes: %w", syscall.EINVAL)
	}
	for _, d := range []struct {
		what      string
		want, now uint64
		shift     uint
	}{
		{"metadata", r.MetaBlocks, s.TotalMetaBlocks, format.LargeShift},
		{"data", r.DataBlocks, s.TotalDataBlocks, format.SmallShift},
	} {
		if d.want != 0 && d.want < d.now {
			return fmt.Errorf("the %s device cannot shrink from %d to %d bytes: %w", d.what, d.now<<d.shift,
				d.want<<d.shift, syscall.EINVAL)
		}
	}
	return fmt.Errorf("the leader or another mount does not see the new size of a device: grow it there first "+
		"(the log of this mount or of the leader names the host): %w", syscall.EINVAL)
}
