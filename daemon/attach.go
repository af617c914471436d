// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/client/rundir"
	"scoutfs/daemon/ublk"
	"scoutfs/format"
	"scoutfs/host/procfs"
)

// AttachBlock makes the file at path a block device.
func AttachBlock(run rundir.Dir, path string, r ublk.Request) (ublk.Record, error) {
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
	for _, m := range run.Records() {
		if m.Dev != devOf(&st) || m.HeldBelow > 0 || !m.Lives() || !hasRid(path, m.ID) {
			continue
		}
		if fs.Flags&unix.ST_RDONLY != 0 {
			return ublk.Record{}, fmt.Errorf("its mount is read-only, and so cannot mark it as attached: %w",
				syscall.EROFS)
		}
		return askBlocks(run, m.ID, blockRequest{Attach: &r})
	}
	return ublk.Record{}, refusal(syscall.ENOTTY, "it is not in a mounted ScoutFS file system")
}

// devOf returns the number of the file system that has a file, as a record has it.
func devOf(st *unix.Stat_t) string {
	return fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
}

// hasRid reports whether path lies in the mount with an ID. A daemon that stays for its devices
// after an unmount has left its device number to the next mount, which may be of another volume.
func hasRid(path, id string) bool {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	more, err := client.File{Fd: fd}.StatfsMore()
	return err == nil && mountstate.ID(more.Fsid, format.Rid(more.Rid)) == id
}

// DetachBlock removes the block device with a name, or the one of the file with that name.
func DetachBlock(run rundir.Dir, name string, force bool) (*ublk.Record, error) {
	list, err := ublk.List(string(run))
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
			return &d, d.Abandon(string(run))
		case !d.Served:
			return nil, fmt.Errorf("its daemon has died: mount the volume again, "+
				"or make its requests fail with --force: %w", syscall.ENOTCONN)
		case !force:
			if err := flushUnused(d.Device()); err != nil {
				return nil, err
			}
		}
		_, err := askBlocks(run, d.Mount, blockRequest{Detach: d.Token})
		return &d, err
	}
	return nil, refusal(syscall.ENODEV, "it is not attached, see scoutfs block list")
}

// flushUnused writes the kernel's cache of a device that no program or mount uses. It waits a
// second for users like udev.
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
	all, _ := procfs.All()
	for _, p := range all {
		isOpen := func(path string) bool { return path == device || strings.HasPrefix(path, device+"p") }
		if slices.ContainsFunc(p.PathsInUse(), isOpen) {
			return fmt.Sprint("process ", p)
		}
	}
	return ""
}
