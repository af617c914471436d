// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"slices"
	"syscall"

	"scoutfs/host/procfs"
	"scoutfs/volume"
)

// The kernel does not check for an ioctl whether a mount is read-only, and does not tell which
// mount the call came through. So the daemon looks the caller's descriptors up in /proc.

// mayChange fails with EROFS if the descriptor of the ioctl belongs to a read-only mount. The
// kernel refuses to make a mount read-only while a file there is open for writing, so stages and
// releases need not look at a mount table.
func (r *request) mayChange() error {
	if writable(r.flags) {
		return nil
	}
	call, err := procfs.AwaitCall(r.caller.PID)
	if err != nil {
		return r.mayChangeUnseen()
	}
	d, err := descriptorOf(&r.caller, uint64(uint32(call.Args[0])))
	// Another thread of the caller may have replaced the descriptor since the call began.
	if err != nil || d.dev != r.f.kernel.Device() || d.ino != r.opened {
		return r.mayChangeUnseen()
	}
	if d.readOnly {
		return syscall.EROFS
	}
	return nil
}

// mayChangeUnseen decides for a descriptor whose mount cannot be found, for example after a lazy
// unmount. Any user can hide a mount in this way, so the mount counts as read-only. A caller with
// CAP_SYS_ADMIN is refused only if all mounts of the volume that it sees are read-only.
func (r *request) mayChangeUnseen() error {
	if !r.caller.Has(volume.CapSysAdmin) {
		return syscall.EROFS
	}
	dev := r.f.kernel.Device()
	ours := slices.DeleteFunc(mountsOf(&r.caller), func(m procfs.Mount) bool { return m.Dev != dev })
	if len(ours) > 0 && !slices.ContainsFunc(ours, func(m procfs.Mount) bool { return !isReadOnly(m) }) {
		return syscall.EROFS
	}
	return nil
}

func isReadOnly(m procfs.Mount) bool {
	return hasOption(m.Options, "ro") || hasOption(m.SuperOptions, "ro")
}
