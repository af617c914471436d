// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A file system of the type fuseblk needs a block device of its own, which the kernel claims and
// never reads. It gets an empty loop device, which the kernel detaches when the file system ends.

// The numbers of these loop devices lie above those that losetup hands out. A container may have
// nodes for only a few of those.
const (
	RelayLoops  = 1000 // the first for relays
	VolumeLoops = 2000 // the first for mounts, to which the wanted minor number is added
	loopTries   = 1000
)

// withLoopDevice calls use while path is an empty loop device, the first free one from a number on.
// Only the calling thread sees that path: it gets a new root directory. So the caller must have
// locked its goroutine to the thread, and must never unlock it.
func withLoopDevice(first uint32, path string, use func() error) error {
	root, err := newNumberHolder()
	if err != nil {
		return err
	}
	defer root.close()
	if _, err := root.number(); err != nil { // asking for the number mounts root
		return err
	}
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return fmt.Errorf("unshare: %w", err)
	}
	if err := unix.Fchdir(root.mount); err != nil {
		return fmt.Errorf("fchdir: %w", err)
	}
	node := filepath.Join(".", path)
	if err := os.MkdirAll(filepath.Dir(node), 0o700); err != nil {
		return err
	}
	device, err := attachLoop(first, node)
	if err != nil {
		return fmt.Errorf("no loop device: %w", err)
	}
	defer unix.Close(device)
	if err := unix.Chroot("."); err != nil {
		return fmt.Errorf("chroot: %w", err)
	}
	return use()
}

// attachLoop attaches a loop device to an empty file in memory, and makes a node for it. The device
// is detached when its last user closes it.
func attachLoop(first uint32, node string) (device int, err error) {
	control, err := unix.Open("/dev/loop-control", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/loop-control: %w", err)
	}
	defer unix.Close(control)
	empty, err := unix.MemfdCreate("scoutfs-sync", unix.MFD_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("memfd_create: %w", err)
	}
	defer unix.Close(empty)
	config := unix.LoopConfig{Fd: uint32(empty), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	for nr := first; nr < first+loopTries; nr++ {
		if device, err = openLoop(control, nr, node); err == nil {
			if err = unix.IoctlLoopConfigure(device, &config); err == nil {
				return device, nil
			}
			unix.Close(device)
		}
		// Another daemon may be adding, attaching or detaching this device.
		if !errors.Is(err, unix.EBUSY) && !errors.Is(err, unix.ENXIO) {
			return -1, fmt.Errorf("loop%d: %w", nr, err)
		}
	}
	return -1, fmt.Errorf("loop%d to loop%d are in use: %w", first, first+loopTries-1, unix.EBUSY)
}

// openLoop opens a loop device that is not attached, and adds it if it does not exist.
func openLoop(control int, nr uint32, node string) (int, error) {
	sys := fmt.Sprint("/sys/block/loop", nr)
	if _, err := os.Stat(sys + "/loop"); err == nil {
		return -1, unix.EBUSY
	}
	added := unix.IoctlSetInt(control, unix.LOOP_CTL_ADD, int(nr))
	if added != nil && added != unix.EEXIST {
		return -1, added
	}
	text, err := os.ReadFile(sys + "/dev")
	if _, noSysfs := os.Stat("/sys/block"); err != nil && added == unix.EEXIST && noSysfs == nil {
		return -1, unix.ENXIO
	}
	if err != nil {
		return -1, err
	}
	var major, minor uint32
	if _, err := fmt.Sscanf(string(text), "%d:%d", &major, &minor); err != nil {
		return -1, fmt.Errorf("read %s/dev: %w", sys, err)
	}
	_ = unix.Unlink(node) // an earlier attempt may have left the node
	if err := unix.Mknod(node, unix.S_IFBLK|0o600, int(unix.Mkdev(major, minor))); err != nil {
		return -1, fmt.Errorf("mknod: %w", err)
	}
	return unix.Open(node, unix.O_RDWR|unix.O_CLOEXEC, 0)
}
