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
// never reads. It gets a loop device, which the kernel detaches when its last user has closed it.

// The numbers of these loop devices lie above those that losetup hands out. A container may have
// nodes for only a few of those.
const (
	RelayLoops  = 1000 // the first for relays
	VolumeLoops = 2000 // the first for mounts, to which the wanted minor number is added
	loopTries   = 1000
)

// loopBlock is the size of a block of these loop devices.
const loopBlock = 4096

// AttachEmptyLoop attaches the first free loop device from a number on to an empty file in memory.
// The descriptor is for reading, since some kernels mount no device that is open for writing.
func AttachEmptyLoop(first uint32) (device int, err error) {
	empty, err := unix.MemfdCreate("scoutfs-sync", unix.MFD_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("memfd_create: %w", err)
	}
	defer unix.Close(empty)
	writable, err := attachLoop(first, func(device int) error { return configureLoop(device, empty) })
	if err != nil {
		return -1, err
	}
	defer unix.Close(writable)
	return reopen(writable, unix.O_RDONLY)
}

// AttachLoop is [AttachEmptyLoop] for the root of a detached mount that this process serves. The
// descriptor is for writing too.
func AttachLoop(first uint32, mnt int) (device int, err error) {
	return attachLoop(first, func(device int) error {
		return withOnlyDescriptors([]int{device, mnt}, func() error {
			file, err := reopen(mnt, unix.O_RDWR)
			if err != nil {
				return err
			}
			defer unix.Close(file)
			// Old kernels take the size from their copy of the inode, which this brings up to date.
			if err := unix.Fstat(file, new(unix.Stat_t)); err != nil {
				return err
			}
			return configureLoop(device, file)
		})
	})
}

func reopen(fd, mode int) (int, error) {
	return unix.Open(fmt.Sprint("/proc/thread-self/fd/", fd), mode|unix.O_CLOEXEC, 0)
}

func configureLoop(device, file int) error {
	return unix.IoctlLoopConfigure(device, &unix.LoopConfig{
		Fd: uint32(file), Size: loopBlock, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR},
	})
}

// attachLoop opens one free loop device after the other, until configure succeeds.
func attachLoop(first uint32, configure func(device int) error) (device int, err error) {
	control, err := unix.Open("/dev/loop-control", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open /dev/loop-control: %w", err)
	}
	defer unix.Close(control)
	nodes, err := newMemoryDir()
	if err != nil {
		return -1, err
	}
	defer nodes.close()
	for nr := first; nr < first+loopTries; nr++ {
		device, err = openLoop(control, nr, nodes.mount)
		if err == nil {
			err = configure(device)
			if err == nil {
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

// openLoop opens a loop device that is not attached, and adds it if it does not exist. It makes
// the node in dir.
func openLoop(control int, nr uint32, dir int) (int, error) {
	name := fmt.Sprint("loop", nr)
	sys := filepath.Join("/sys/block", name)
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
	if err := unix.Mknodat(dir, name, unix.S_IFBLK|0o600, int(unix.Mkdev(major, minor))); err != nil {
		return -1, fmt.Errorf("mknod: %w", err)
	}
	return unix.Openat(dir, name, unix.O_RDWR|unix.O_CLOEXEC, 0)
}

// withDeviceAt calls use on a thread for which path is a block device. No other thread sees that,
// since this one gets a new root directory.
func withDeviceAt(path string, device int, use func() error) error {
	var st unix.Stat_t
	if err := unix.Fstat(device, &st); err != nil {
		return err
	}
	root, err := newMemoryDir()
	if err != nil {
		return err
	}
	defer root.close()
	return onOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return fmt.Errorf("unshare: %w", err)
		}
		if err := unix.Fchdir(root.mount); err != nil {
			return fmt.Errorf("fchdir: %w", err)
		}
		if err := unix.Chroot("."); err != nil {
			return fmt.Errorf("chroot: %w", err)
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := unix.Mknod(path, unix.S_IFBLK|0o600, int(st.Rdev)); err != nil {
			return fmt.Errorf("mknod: %w", err)
		}
		return use()
	})
}

// newMemoryDir returns an empty directory that is attached nowhere.
func newMemoryDir() (*numberHolder, error) {
	dir, err := newNumberHolder()
	if err != nil {
		return nil, err
	}
	if _, err := dir.number(); err != nil { // asking for the number mounts it
		dir.close()
		return nil, err
	}
	return dir, nil
}
