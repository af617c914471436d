// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package devices opens the devices of a volume for the commands that work without a mount, and
// keeps the mounts of this host away from them meanwhile.
package devices

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/client/rundir"
	"scoutfs/format"
)

// WithAlone opens one or two devices for exclusive use, registers if they are reserved, and calls
// fn. If a device is in use by a mount that runDir knows, the error names the mount.
func WithAlone(runDir rundir.Dir, fn func(devs []*block.File) error, paths ...string) error {
	return withAlone(runDir, func(devs []*block.File) error {
		for _, d := range devs {
			if err := admit(d); err != nil {
				return err
			}
		}
		return fn(devs)
	}, paths...)
}

func withAlone(runDir rundir.Dir, fn func(devs []*block.File) error, paths ...string) error {
	devs, release, err := openAlone(paths...)
	if err == nil {
		defer release()
		err = fn(devs)
	}
	if !errors.Is(err, block.ErrBusy) {
		return err
	}
	for _, r := range runDir.Records() {
		for _, path := range paths {
			if r.Lives() && (sameDevice(path, r.Meta) || sameDevice(path, r.Data)) {
				return fmt.Errorf("'%s' is in use: it is mounted on %s by process %d, "+
					"run 'scoutfs umount %s' first, with -f if the volume has no leader: %w",
					path, r.Dir, r.PID, r.Dir, syscall.EBUSY)
			}
		}
	}
	return err
}

// sameDevice reports whether two paths lead to one device or file.
func sameDevice(a, b string) bool {
	sa, erra := os.Stat(a)
	sb, errb := os.Stat(b)
	return erra == nil && errb == nil && os.SameFile(sa, sb)
}

// openAlone opens at most two different devices for exclusive use; release closes them.
func openAlone(paths ...string) (devs []*block.File, release func(), err error) {
	var undo []func() error
	closeAll := func() {
		for _, step := range slices.Backward(undo) {
			_ = step()
		}
	}
	defer func() {
		if err != nil {
			closeAll()
		}
	}()
	if len(paths) > 1 {
		if err := differ(paths[0], paths[1]); err != nil {
			return nil, nil, err
		}
	}
	for _, path := range paths {
		free, err := Exclusive(path)
		if err != nil {
			return nil, nil, err
		}
		undo = append(undo, free)
		d, err := block.Open(path, block.OpenOptions{})
		if err != nil {
			return nil, nil, err
		}
		undo, devs = append(undo, d.Close), append(devs, d)
	}
	return devs, closeAll, nil
}

// OpenReadOnly opens a device that may be in use.
func OpenReadOnly(path string) (*block.File, error) {
	if err := statDevice(path, new(unix.Stat_t)); err != nil {
		return nil, err
	}
	return block.Open(path, block.OpenOptions{ReadOnly: true})
}

// OpenUnused opens both devices of a volume that no mount of this host uses.
func OpenUnused(metaPath, dataPath string) (meta, data *block.File, err error) {
	if err := differ(metaPath, dataPath); err != nil {
		return nil, nil, err
	}
	if meta, err = openUnused(metaPath); err != nil {
		return nil, nil, err
	}
	if data, err = openUnused(dataPath); err != nil {
		_ = meta.Close()
		return nil, nil, err
	}
	return meta, data, nil
}

// openUnused opens a device that no mount of this host uses. It opens the device for writing
// because only then locks keep mounts from starting meanwhile. A device that can only be read
// cannot be mounted on this host either, but another host may have mounted it.
func openUnused(path string) (*block.File, error) {
	dev, err := block.Open(path, block.OpenOptions{})
	switch {
	case err == nil:
		err = block.LockSoon(dev.LockWhole)
	case errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EROFS), errors.Is(err, syscall.EPERM):
		if dev, err = block.Open(path, block.OpenOptions{ReadOnly: true}); err == nil {
			err = testSlots(dev)
		}
	}
	if errors.Is(err, block.ErrBusy) {
		err = fmt.Errorf("'%s' is in use: unmount the volume first, or try again if its daemon was just killed: %w",
			path, syscall.EBUSY)
	}
	if err != nil {
		if dev != nil {
			_ = dev.Close()
		}
		return nil, err
	}
	return dev, nil
}

func testSlots(dev *block.File) error {
	for slot := range format.QuorumSlots {
		if held, err := dev.TestSlot(slot); err != nil || held {
			return errors.Join(err, block.ErrBusy)
		}
	}
	return nil
}

// differ returns an error for two names of one device.
func differ(metaPath, dataPath string) error {
	var st [2]unix.Stat_t
	for i, path := range []string{metaPath, dataPath} {
		if err := statDevice(path, &st[i]); err != nil {
			return err
		}
	}
	a, b := &st[0], &st[1]
	blk := a.Mode&unix.S_IFMT == unix.S_IFBLK && b.Mode&unix.S_IFMT == unix.S_IFBLK
	if blk && a.Rdev == b.Rdev || !blk && a.Dev == b.Dev && a.Ino == b.Ino {
		return fmt.Errorf("'%s' and '%s' are the same device: %w", metaPath, dataPath, text.Explained(syscall.EINVAL))
	}
	return nil
}

// statDevice returns an error if the file cannot be a device, before it is opened: the open of a
// fifo would wait for a writer.
func statDevice(path string, st *unix.Stat_t) error {
	if err := unix.Stat(path, st); err != nil {
		return fmt.Errorf("failed to open '%s': %w", path, err)
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFBLK, unix.S_IFREG:
		return nil
	}
	return fmt.Errorf("'%s' is neither a block device nor a plain file: %w", path, text.Explained(syscall.EINVAL))
}

// Exclusive takes exclusive use of a block device, which fails if a mounted file system, a volume
// manager or swap has it, and keeps them from taking it. Plain files have no exclusive use.
func Exclusive(path string) (free func() error, err error) {
	var st unix.Stat_t
	if err := statDevice(path, &st); err != nil {
		return nil, err
	}
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_EXCL|unix.O_CLOEXEC, 0)
	if errors.Is(err, syscall.EBUSY) {
		return nil, block.ExplainBusy(path)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to open '%s': %w", path, err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG { // a second descriptor would look like another user of the file
		return func() error { return nil }, unix.Close(fd)
	}
	return os.NewFile(uintptr(fd), path).Close, nil
}
