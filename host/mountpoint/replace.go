// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"fmt"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// A dead mount keeps programs from writing to the directory below it. If it were unmounted before
// its successor is mounted, a program that retries would create files there in between. So the
// successor is attached beneath the dead mount, which is detached afterwards. That needs Linux 6.5.

// moveMountBeneath is a flag of move_mount(2).
const moveMountBeneath = 0x200

// Spec has the arguments of a FUSE mount, except for its descriptor.
type Spec struct {
	Source, Subtype string
	Flags           uintptr // the flags of mount(2)
	Options         []string
	// Unless Loop is 0, it is the descriptor of a loop device, and the type is fuseblk.
	Loop int
}

// OwnerOptions are the options that the kernel demands of each mount.
func OwnerOptions() []string { return []string{"rootmode=40000", "user_id=0", "group_id=0"} }

// Mount mounts on dir, above what is there.
func (s *Spec) Mount(dir string, fd int) error {
	if s.Loop != 0 {
		return s.attach(dir, fd, MoveAbove)
	}
	return unix.Mount(s.Source, dir, "fuse."+s.Subtype, s.Flags,
		fmt.Sprintf("fd=%d,%s", fd, strings.Join(s.Options, ",")))
}

// ReplaceDead replaces the only mount on dir, if it is dead, by another dead one, and reports
// whether it did. That frees the device number for the successor, and proves that
// [Spec.Replace] works here. It is called before s.Loop is set.
func (s *Spec) ReplaceDead(dir string) bool {
	abs, _ := filepath.Abs(dir)
	if mounts, _ := mountsOn(abs); len(mounts) != 1 || !IsDead(dir) {
		return false
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return s.Replace(dir, fd) == nil
}

// Replace mounts in the place of the top mount on dir. The directory below stays covered.
func (s *Spec) Replace(dir string, fd int) error { return s.attach(dir, fd, MoveInPlace) }

// attach makes a mount and moves it to dir.
func (s *Spec) attach(dir string, fd int, move func(mnt int, dir string) error) error {
	mnt, err := s.Detached(fd)
	if err != nil {
		return err
	}
	defer unix.Close(mnt)
	return move(mnt, dir)
}

// MoveAbove attaches a detached mount to dir, above what is there.
func MoveAbove(mnt int, dir string) error {
	return unix.MoveMount(mnt, "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
}

// MoveInPlace attaches a detached mount in the place of the top mount on dir.
func MoveInPlace(mnt int, dir string) error {
	if err := unix.MoveMount(mnt, "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH|moveMountBeneath); err != nil {
		return fmt.Errorf("attach beneath the dead mount: %w", err)
	}
	if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("detach the dead mount: %w", err)
	}
	return nil
}

// Detached returns the descriptor of a mount that is attached nowhere. Its source is s.Source also
// on a loop device, since mount(8) compares the source with /etc/fstab.
func (s *Spec) Detached(fd int) (mnt int, err error) {
	if s.Loop == 0 {
		return s.detached("fuse", fd)
	}
	err = withDeviceAt(s.Source, s.Loop, func() error {
		mnt, err = s.detached("fuseblk", fd)
		return err
	})
	return mnt, err
}

// superFlags are the flags of mount(2) that fsconfig(2) takes by name.
var superFlags = map[uintptr]string{
	unix.MS_RDONLY: "ro", unix.MS_SYNCHRONOUS: "sync", unix.MS_DIRSYNC: "dirsync", unix.MS_LAZYTIME: "lazytime",
}

// mountAttrs are the flags of mount(2) that fsmount(2) takes.
var mountAttrs = map[uintptr]int{
	unix.MS_RDONLY: unix.MOUNT_ATTR_RDONLY, unix.MS_NOSUID: unix.MOUNT_ATTR_NOSUID,
	unix.MS_NODEV:  unix.MOUNT_ATTR_NODEV,
	unix.MS_NOEXEC: unix.MOUNT_ATTR_NOEXEC, unix.MS_NOATIME: unix.MOUNT_ATTR_NOATIME,
	unix.MS_STRICTATIME: unix.MOUNT_ATTR_STRICTATIME, unix.MS_NODIRATIME: unix.MOUNT_ATTR_NODIRATIME,
	unix.MS_NOSYMFOLLOW: unix.MOUNT_ATTR_NOSYMFOLLOW,
}

func (s *Spec) detached(typ string, fd int) (mnt int, err error) {
	ctx, err := unix.Fsopen(typ, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("fsopen: %w", err)
	}
	defer unix.Close(ctx)
	options := []string{"source=" + s.Source, "subtype=" + s.Subtype, fmt.Sprint("fd=", fd)}
	for _, o := range s.Options {
		options = append(options, strings.ReplaceAll(o, `"`, "")) // quotes only protect commas from mount(2)
	}
	if s.Loop != 0 {
		options = append(options, fmt.Sprint("blksize=", loopBlock))
	}
	for flag, name := range superFlags {
		if s.Flags&flag != 0 {
			options = append(options, name)
		}
	}
	for _, o := range options {
		if name, value, hasValue := strings.Cut(o, "="); hasValue {
			err = unix.FsconfigSetString(ctx, name, value)
		} else {
			err = unix.FsconfigSetFlag(ctx, name)
		}
		if err != nil {
			return -1, fmt.Errorf("option %s: %w", o, err)
		}
	}
	if err := unix.FsconfigCreate(ctx); err != nil {
		return -1, fmt.Errorf("fsconfig: %w", err)
	}
	attrs := 0
	for flag, attr := range mountAttrs {
		if s.Flags&flag != 0 {
			attrs |= attr
		}
	}
	if mnt, err = unix.Fsmount(ctx, unix.FSMOUNT_CLOEXEC, attrs); err != nil {
		return -1, fmt.Errorf("fsmount: %w", err)
	}
	return mnt, nil
}
