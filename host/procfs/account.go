// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// UnknownUser is the account of all threads that cannot be inspected.
const UnknownUser = ^uint32(0)

// Account says whose share of a resource a thread uses.
type Account struct {
	User    uint32
	Process Process // 0 for a kernel thread, and if it is not known
}

// AccountOf returns the account of a thread. Its user is the one as which it accesses files. But a
// user with subordinate ids has thousands of those, so a thread in a user namespace that an
// ordinary user has made counts for that user.
func AccountOf(tid int32) Account {
	s, err := readStatus(threadDir(tid) + "/status")
	if err != nil {
		return Account{User: UnknownUser}
	}
	var a Account
	if a.User, err = s.fileID("Uid"); err != nil {
		a.User = UnknownUser
	}
	a.User = AccountUser(tid, a.User)
	const kthreadd = "2"
	if s.hasMemory() || s.field("PPid") != kthreadd {
		leader, _ := strconv.Atoi(s.field("Tgid"))
		a.Process = Process(leader)
	}
	return a
}

// AccountUser returns the user of [AccountOf] for a thread that accesses files as uid.
func AccountUser(tid int32, uid uint32) uint32 { return cmp.Or(namespaceOwner(tid), uid) }

var ownUserNamespace = sync.OnceValue(func() string { return Current.Namespace("user") })

// namespaceOwner returns the ordinary user that has made the outermost of the user namespaces
// between a thread and this process, or 0.
func namespaceOwner(tid int32) (user uint32) {
	if Process(tid).Namespace("user") == ownUserNamespace() {
		return 0
	}
	fd, err := unix.Open(threadDir(tid)+"/ns/user", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	for err == nil {
		owner, ownerErr := unix.IoctlGetUint32(fd, unix.NS_GET_OWNER_UID)
		inner := fd
		fd, err = unix.IoctlRetInt(inner, unix.NS_GET_PARENT) // fails for the namespace of this process
		unix.Close(inner)
		if err == nil && ownerErr == nil && owner != 0 {
			user = owner
		}
	}
	return user
}

func (s status) hasMemory() bool { return s.field("VmSize") != "" }

// HasLeftProgram reports whether no thread of the process will run its program again. Unlike
// [HasExited] it is true while the kernel waits for the asynchronous I/O of a process that exits.
func (p Process) HasLeftProgram() bool {
	runs := func(thread Process) bool {
		s, err := readStatus(threadDir(int32(thread)) + "/status")
		return err == nil && s.hasMemory() || err != nil && !isGone(err)
	}
	if runs(p) {
		return false
	}
	threads, err := p.Threads()
	return err == nil && !slices.ContainsFunc(threads, runs) || isGone(err)
}

func isGone(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH) }
