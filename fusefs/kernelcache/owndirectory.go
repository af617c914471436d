// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// ParentOf returns the parent in which the kernel has a directory, or 0 if it cannot find that out.
func (o *opener) ParentOf(c ownConn, dir format.Ino, node uint64) format.Ino {
	fd, err := o.openInode(c, dir, node)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	defer begin(&call{fd: fd, answer: unchanged})() // answers the GETATTR of the permission check
	st, err := c.LookUp(fd, "..")
	if err != nil || deviceOf(&st) != c.Dev() {
		return 0
	}
	return format.Ino(st.Ino)
}

// LookUp makes the kernel look a name up in dir. The volume answers these requests, so they can
// wait for cluster locks. It fails with ESTALE if the kernel has no copy of dir.
func (o *opener) LookUp(c ownConn, dir format.Ino, node uint64, name string) error {
	fd, err := o.openInode(c, dir, node)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	defer begin(lookingUp)()
	_, err = c.LookUp(fd, name)
	return err
}

// lookingUp stands for each call of [opener.LookUp].
var lookingUp = new(call)

// IsLookingUp reports whether [opener.LookUp] has sent a request.
func IsLookingUp(thread uint32) bool { return callOf(thread) == lookingUp }
