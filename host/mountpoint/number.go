// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"fmt"
	"os"
	"sort"
	"time"

	"golang.org/x/sys/unix"
)

// Backup programs such as tar -g take a file for another one when the device number of its file
// system has changed. The kernel gives a FUSE mount the lowest free minor number, which depends
// on what else is mounted. To get the same one at every mount, all lower numbers are held for some
// milliseconds, by file systems in memory that are mounted nowhere. They end with their
// descriptors, also if this process is killed.

// maxMinor bounds how many numbers are held. Each costs some 50 us and a descriptor.
const maxMinor = 1000

// numberLockWait is how long a mount waits for other mounts that hold numbers. Tests raise it.
var numberLockWait = 2 * time.Second

// numberHolder is a file system in memory, which has a minor device number.
type numberHolder struct {
	ctx, mount int // descriptors; mount is -1 until the number was asked for
	minor      uint32
}

func newNumberHolder() (*numberHolder, error) {
	ctx, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("fsopen: %w", err)
	}
	if err := unix.FsconfigCreate(ctx); err != nil {
		unix.Close(ctx)
		return nil, fmt.Errorf("fsconfig: %w", err)
	}
	return &numberHolder{ctx: ctx, mount: -1}, nil
}

// number returns the minor device number. It costs more than the file system.
func (h *numberHolder) number() (uint32, error) {
	if h.mount >= 0 {
		return h.minor, nil
	}
	fd, err := unix.Fsmount(h.ctx, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("fsmount: %w", err)
	}
	h.mount = fd
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	h.minor = unix.Minor(st.Dev)
	return h.minor, err
}

func (h *numberHolder) close() {
	unix.Close(h.ctx)
	if h.mount >= 0 {
		unix.Close(h.mount)
	}
}

// HeldNumbers are the free minor device numbers below minor. The zero value holds none.
type HeldNumbers struct {
	minor uint32
	lock  *os.File // see lockNumbers
	held  []*numberHolder
}

// Hold holds all free numbers below minor until Release is called, which must be soon. It holds
// none after an error.
func (n *HeldNumbers) Hold(minor uint32) (err error) {
	if minor > maxMinor {
		return fmt.Errorf("device number %d: %w", minor, unix.ERANGE)
	}
	lock, err := lockNumbers()
	if err != nil {
		return err
	}
	n.minor, n.lock = minor, os.NewFile(uintptr(lock), "/dev/fuse")
	defer func() {
		if err != nil {
			n.Release()
		}
	}()
	for next := uint32(0); next < minor; next++ {
		h, err := newNumberHolder()
		if err != nil {
			return err
		}
		n.held = append(n.held, h)
		if next == 0 { // the lowest free number
			if next, err = h.number(); err != nil {
				return err
			}
		}
	}
	// The kernel gives ascending numbers and leaves out those in use, so the last may be too high.
	first := sort.Search(len(n.held), func(i int) bool {
		number, probeErr := n.held[i].number()
		if probeErr != nil {
			err = probeErr
		}
		return number >= minor
	})
	for _, h := range n.held[first:] {
		h.close()
	}
	n.held = n.held[:first]
	return err
}

// HoldFreed also holds the numbers that unmounts have freed since Hold began, as they often do
// while a host boots. It is called just before the mount.
func (n *HeldNumbers) HoldFreed() {
	for range n.minor {
		h, err := newNumberHolder()
		if err != nil {
			return
		}
		if number, err := h.number(); err != nil || number >= n.minor {
			h.close()
			return
		}
		n.held = append(n.held, h)
	}
}

// Release frees the numbers.
func (n *HeldNumbers) Release() {
	for _, h := range n.held {
		h.close()
	}
	n.lock.Close()
	*n = HeldNumbers{}
}

// lockNumbers keeps other mounts of this host from holding numbers until the descriptor is closed.
func lockNumbers() (fd int, err error) {
	if fd, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		return -1, fmt.Errorf("open /dev/fuse: %w", err)
	}
	for end := time.Now().Add(numberLockWait); ; time.Sleep(5 * time.Millisecond) {
		err = unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return fd, nil
		}
		if time.Now().After(end) {
			unix.Close(fd)
			return -1, fmt.Errorf("lock /dev/fuse: %w", err)
		}
	}
}
