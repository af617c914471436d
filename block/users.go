// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/host/procfs"
)

// kernelUsers names the users in the kernel that have exclusive use of a block device, of one
// of its partitions, or of its whole disk: file systems, swap, and other block devices such as
// logical volumes, RAID and multipath maps.
func kernelUsers(dev uint64) (users []string) {
	self, err := filepath.EvalSymlinks("/sys/dev/block/" + devNumber(dev))
	if err != nil {
		return nil
	}
	dirs := []string{self}
	if isPartition(self) {
		dirs = append(dirs, filepath.Dir(self))
	} else {
		parts, _ := filepath.Glob(filepath.Join(self, "*", "partition"))
		for _, p := range parts {
			dirs = append(dirs, filepath.Dir(p))
		}
	}
	for _, dir := range dirs {
		where := ""
		if dir != self {
			where = filepath.Base(dir) + " is "
		}
		number := readLine(filepath.Join(dir, "dev"))
		holders, _ := os.ReadDir(filepath.Join(dir, "holders"))
		for _, h := range holders {
			users = append(users, where+"a part of "+blockDeviceName(h.Name()))
		}
		for _, use := range append(mountsOf(number), swapsOf(number)...) {
			users = append(users, where+use)
		}
	}
	return users
}

func isPartition(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "partition"))
	return err == nil
}

// blockDeviceName adds the name that users know to that of a device-mapper device.
func blockDeviceName(name string) string {
	if dm := readLine(filepath.Join("/sys/class/block", name, "dm", "name")); dm != "" {
		return fmt.Sprintf("/dev/mapper/%s (%s)", dm, name)
	}
	return "/dev/" + name
}

// mountsOf says where a device is mounted, as this mount namespace shows it.
func mountsOf(number string) (uses []string) {
	table, _ := procfs.Current.Mounts()
	for _, m := range table {
		// Some file systems, like btrfs, have a number of their own.
		if m.Dev == number || !strings.HasPrefix(m.Type, "fuse") && strings.HasPrefix(m.Source, "/dev/") &&
			numberOf(m.Source) == number {
			uses = append(uses, fmt.Sprintf("mounted on %s (%s)", text.SafeName(m.Point), m.Type))
		}
	}
	return uses
}

func swapsOf(number string) []string {
	swaps, _ := procfs.SwapDevices()
	for _, path := range swaps {
		if numberOf(path) == number {
			return []string{"used as swap"}
		}
	}
	return nil
}

// processesWith names other processes that have a device open. Nothing but nodes of devices
// is looked at: a file may lie on a mount that hangs.
func processesWith(dev uint64) (uses []string) {
	all, _ := procfs.All()
	for _, p := range all {
		if int(p) == os.Getpid() {
			continue
		}
		open, _ := p.Descriptors()
		if slices.ContainsFunc(open, func(d procfs.Descriptor) bool {
			return strings.HasPrefix(d.Target, "/dev/") && numberOf(p.Path(fmt.Sprint("fd/", d.FD))) == devNumber(dev)
		}) {
			name, _ := p.Name()
			uses = append(uses, fmt.Sprintf("open in process %d (%s)", p, text.SafeName(name)))
		}
	}
	return uses
}

// numberOf is the number of the block device that a path leads to, empty if it is none.
func numberOf(path string) string {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return ""
	}
	return devNumber(uint64(st.Rdev))
}

func devNumber(dev uint64) string { return fmt.Sprintf("%d:%d", unix.Major(dev), unix.Minor(dev)) }

func readLine(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}
