// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// pidfdThread makes pidfd_open take the number of a thread, from Linux 6.9 on.
const pidfdThread = unix.O_EXCL

// credentialsOf returns the ids by which a thread uses files. It costs a tenth of reading
// them from /proc, but needs Linux 6.13.
func credentialsOf(thread int) (uid, gid uint32, err error) {
	fd, err := unix.PidfdOpen(thread, pidfdThread)
	if err != nil {
		return 0, 0, err
	}
	defer unix.Close(fd)
	info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_CREDS}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.PIDFD_GET_INFO, uintptr(unsafe.Pointer(&info)))
	if errno != 0 {
		return 0, 0, errno
	}
	if info.Mask&unix.PIDFD_INFO_CREDS == 0 {
		return 0, 0, unix.EOPNOTSUPP
	}
	return info.Fsuid, info.Fsgid, nil
}
