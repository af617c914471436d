// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// maxLostNames is how many names the warning lists.
const maxLostNames = 8

// lostXattrs has the names of xattrs that the target has refused. One more than the warning lists
// stands for all others.
type lostXattrs []string

func (l *lostXattrs) add(name string) {
	if len(*l) <= maxLostNames && !slices.Contains(*l, name) {
		*l = append(*l, name)
	}
}

func (l lostXattrs) warn(o Observer) {
	if len(l) == 0 {
		return
	}
	names := strings.Join(slices.Sorted(slices.Values(l[:min(len(l), maxLostNames)])), ", ")
	if len(l) > maxLostNames {
		names += " and others"
	}
	o.Warn(errors.New("these xattrs were not kept, since the target does not take them from this user: " + names))
}

// volumeRefuses reports whether this process is sure to be refused an xattr on a volume.
func volumeRefuses(x xattr) bool {
	switch space, _, _ := strings.Cut(x.name, "."); {
	case x.isACL(), space == "user", space == "scoutfs", x.name == "security.capability":
		return false
	case x.name == "security.selinux" && hasSELinux(): // it gives all files of a FUSE mount one label
		return true
	case space == "security", space == "trusted":
		return !isAdministrator()
	}
	return true
}

var hasSELinux = sync.OnceValue(func() bool {
	rights, _ := procfs.RightsOf(int32(unix.Gettid()))
	return rights.HasSELinux
})

// isAdministrator reports whether the process can have CAP_SYS_ADMIN.
var isAdministrator = sync.OnceValue(func() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err != nil || sets[0].Effective&(1<<unix.CAP_SYS_ADMIN) != 0
})
