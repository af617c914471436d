// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// This file reads and writes the buffers of a thread that waits in an ioctl or a write.
//
// The thread that copies takes the page faults, and nothing can interrupt it. The caller decides
// how long they last: its buffer may map an offline file, a file of its own FUSE mount, or a region
// of userfaultfd. So the way of a copy depends on the buffer:
//
//	resident pages               process_vm_readv and process_vm_writev
//	files that FUSE may serve    the same in a child process, which is killed with the caller
//	other memory                 the file "mem" in /proc, which fails where userfaultfd would wait
//
// A caller can change its memory between the look and the copy. So each user also has only a few
// copies under way.

const (
	commonSlots = 64 // copies under way for which the user is not looked up
	userSlots   = 4  // further copies of each user, which includes all child processes
)

// Copy is a transfer between Data and the memory of a thread. Access needs CAP_SYS_PTRACE, and a
// thread that this PID namespace can see.
type Copy struct {
	Thread int32
	Addr   uint64
	Data   []byte
	Write  bool // Data is copied to the thread's memory
}

// Copier runs the copies of one mount. Its methods may be called from any goroutine.
type Copier struct {
	Waits *Waits // may be nil

	common atomic.Int32 // slots in use
	users  slots
}

// Run copies for a caller that is not trusted. It fails with EFAULT for a bad address, with EINTR
// if ctx ends a wait, and with EAGAIN if the caller's user has too many calls that wait.
func (c *Copier) Run(ctx context.Context, x Copy) error {
	if x.Thread == 0 || len(x.Data) == 0 {
		return x.Direct()
	}
	if done, err := c.tryCommonSlot(x); done {
		return err
	}
	w, err := c.Waits.Begin(x.Thread, HandlerBytes)
	if err != nil {
		return err
	}
	defer w.End()
	id := w.User()
	if w == nil {
		id = procfs.AccountOf(x.Thread).User
	}
	release, err := c.users.acquire(ctx, id, userSlots)
	if err != nil {
		return err
	}
	if done, err := x.tryHere(); done {
		release()
		return err
	}
	return x.inChild(ctx, release)
}

func (c *Copier) tryCommonSlot(x Copy) (done bool, err error) {
	defer c.common.Add(-1)
	if c.common.Add(1) > commonSlots {
		return false, nil
	}
	return x.tryHere()
}

// tryHere copies on the calling thread, unless that may wait for long.
func (x Copy) tryHere() (done bool, err error) {
	if procfs.IsResident(x.Thread, x.Addr, len(x.Data), x.Write) {
		return true, x.Direct()
	}
	all, err := procfs.Process(x.Thread).Mappings()
	if err != nil {
		return false, nil
	}
	devs, ok := x.devices(all)
	if !ok {
		return true, syscall.EFAULT
	}
	if len(devs) > 0 {
		mounts, _ := procfs.Process(x.Thread).Mounts()
		if slices.ContainsFunc(devs, func(dev string) bool { return mayBeFuse(mounts, dev) }) {
			return false, nil
		}
	}
	return x.throughFile()
}

// devices returns the file systems whose files the buffer maps. ok is false if the thread itself
// could not make the access.
func (x Copy) devices(all []procfs.Mapping) (devs []string, ok bool) {
	next, end := x.Addr, x.Addr+uint64(len(x.Data))
	for _, m := range all {
		if m.End <= next {
			continue
		}
		if end < next || m.Start > next || x.Write && !m.Write || !x.Write && !m.Read {
			break
		}
		if m.Dev != "" && m.Dev != sharedMemory() {
			devs = append(devs, m.Dev)
		}
		if next = m.End; next >= end {
			return devs, true
		}
	}
	return nil, false
}

// sharedMemory is the device of anonymous shared memory, which no mount table shows.
var sharedMemory = sync.OnceValue(func() string {
	fd, err := unix.MemfdCreate("", unix.MFD_CLOEXEC)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return ""
	}
	return fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
})

// mayBeFuse reports whether a process may serve the pages of a file system. One that is not in the
// table may have been detached.
func mayBeFuse(table []procfs.Mount, dev string) bool {
	i := slices.IndexFunc(table, func(m procfs.Mount) bool { return m.Dev == dev })
	return i < 0 || strings.HasPrefix(table[i].Type, "fuse") || table[i].Type == "overlay"
}

// throughFile copies with the file "mem", which ignores the protection of pages.
func (x Copy) throughFile() (done bool, err error) {
	mode, call := unix.O_RDONLY, unix.Pread
	if x.Write {
		mode, call = unix.O_WRONLY, unix.Pwrite
	}
	fd, err := unix.Open(procfs.Process(x.Thread).Path("mem"), mode|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, nil
	}
	defer unix.Close(fd)
	if n, _ := call(fd, x.Data, int64(x.Addr)); n != len(x.Data) {
		return true, syscall.EFAULT
	}
	return true, nil
}
