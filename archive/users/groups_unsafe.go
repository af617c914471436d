// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package users

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxGroups is NGROUPS_MAX of Linux.
const maxGroups = 1 << 16

// Groups returns the groups that the command had when it connected, the primary one first.
func (c *Conn) Groups() (groups []uint32, _ error) {
	socket, ok := c.conn.(syscall.Conn)
	if !ok {
		return nil, unix.ENOTSOCK
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}
	if err := raw.Control(func(fd uintptr) { groups, err = peerGroups(fd) }); err != nil {
		return nil, err
	}
	return groups, err
}

func peerGroups(fd uintptr) ([]uint32, error) {
	peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return nil, err
	}
	list := make([]uint32, maxGroups)
	size := uint32(4 * len(list))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
		uintptr(unsafe.Pointer(&list[0])), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return nil, errno
	}
	return append([]uint32{peer.Gid}, list[:size/4]...), nil
}
