// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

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

// mountSpec has the arguments of a FUSE mount, except for its descriptor.
type mountSpec struct {
	source, subtype string
	flags           uintptr // of mount(2)
	options         []string
	loop            uint32 // not 0: the type is fuseblk, on the first free loop device from that number on
}

// ownerOptions are the options that the kernel demands of each mount.
func ownerOptions() []string { return []string{"rootmode=40000", "user_id=0", "group_id=0"} }

// mount mounts on dir, above what is there.
func (s *mountSpec) mount(dir string, fd int) error {
	if s.loop != 0 {
		return s.attach(dir, fd, unix.MOVE_MOUNT_T_SYMLINKS)
	}
	return unix.Mount(s.source, dir, "fuse."+s.subtype, s.flags, fmt.Sprintf("fd=%d,%s", fd, strings.Join(s.options, ",")))
}

// replaceDead replaces the only mount on dir, if it is dead, by another dead one, and reports
// whether it did. That frees the device number for the successor, and proves that
// [mountSpec.replace] works here.
func (s *mountSpec) replaceDead(dir string) bool {
	abs, _ := filepath.Abs(dir)
	if mounts, _ := mountsOn(abs); len(mounts) != 1 || !IsDead(dir) {
		return false
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	plain := *s
	plain.loop = 0
	return plain.replace(dir, fd) == nil
}

// replace mounts in the place of the top mount on dir. The directory below stays covered.
func (s *mountSpec) replace(dir string, fd int) error {
	if err := s.attach(dir, fd, moveMountBeneath); err != nil {
		return fmt.Errorf("attach beneath the dead mount: %w", err)
	}
	if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("detach the dead mount: %w", err)
	}
	return nil
}

// attach makes a mount and moves it to dir, with flags of move_mount(2).
func (s *mountSpec) attach(dir string, fd, flags int) (err error) {
	var mnt int
	if s.loop == 0 {
		mnt, err = s.detached("fuse", fd)
	} else {
		done := make(chan struct{})
		goOnOwnThread(func() {
			defer close(done)
			mnt, err = s.detachedOnLoop(fd)
		})
		<-done
	}
	if err != nil {
		return err
	}
	defer unix.Close(mnt)
	return unix.MoveMount(mnt, "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH|flags)
}

// detachedOnLoop is detached for the type fuseblk. The mount table shows s.source, not the loop
// device: mount(8) compares the source with /etc/fstab. See [withLoopDevice] for the thread.
func (s *mountSpec) detachedOnLoop(fd int) (mnt int, err error) {
	err = withLoopDevice(s.loop, s.source, func() error {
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
	unix.MS_RDONLY: unix.MOUNT_ATTR_RDONLY, unix.MS_NOSUID: unix.MOUNT_ATTR_NOSUID, unix.MS_NODEV: unix.MOUNT_ATTR_NODEV,
	unix.MS_NOEXEC: unix.MOUNT_ATTR_NOEXEC, unix.MS_NOATIME: unix.MOUNT_ATTR_NOATIME, unix.MS_STRICTATIME: unix.MOUNT_ATTR_STRICTATIME,
	unix.MS_NODIRATIME: unix.MOUNT_ATTR_NODIRATIME, unix.MS_NOSYMFOLLOW: unix.MOUNT_ATTR_NOSYMFOLLOW,
}

// detached returns the descriptor of a mount that is attached nowhere.
func (s *mountSpec) detached(typ string, fd int) (mnt int, err error) {
	ctx, err := unix.Fsopen(typ, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, fmt.Errorf("fsopen: %w", err)
	}
	defer unix.Close(ctx)
	options := []string{"source=" + s.source, "subtype=" + s.subtype, fmt.Sprint("fd=", fd)}
	for _, o := range s.options {
		options = append(options, strings.ReplaceAll(o, `"`, "")) // quotes only protect commas from mount(2)
	}
	for flag, name := range superFlags {
		if s.flags&flag != 0 {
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
		if s.flags&flag != 0 {
			attrs |= attr
		}
	}
	if mnt, err = unix.Fsmount(ctx, unix.FSMOUNT_CLOEXEC, attrs); err != nil {
		return -1, fmt.Errorf("fsmount: %w", err)
	}
	return mnt, nil
}
