// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Claim protects a block device from programs that need exclusive use of it, such as mkfs,
// mount and volume managers of other file systems. The kernel gives exclusive use to one
// descriptor at a time. So one mount of a host holds the claim for all mounts of the volume
// there, with a descriptor that does no I/O. When that mount ends, another one takes the
// claim over.
//
// A byte-range lock on the descriptor distinguishes the mounts of a host from foreign
// programs. Its offset is the device's number, so that /proc/locks shows it in every mount
// and process namespace, whatever the path of the device is there.
//
// Plain files have no exclusive use: their claim does nothing.
type Claim struct {
	path string

	mu     sync.Mutex
	dev    uint64 // number of the device, 0 for a plain file; guarded by mu
	fd     int    // -1 while another mount has the claim; guarded by mu
	closed bool   // guarded by mu
}

// claimBase is where the locks of claims begin, below those of [File], which offline
// commands take as a whole.
const claimBase = 1 << 61

const claimPause = 20 * time.Millisecond

// ShareClaim takes the claim of a device for a mount, unless another mount of this host has
// it. If a foreign program has the device, the error is a *[DeviceError] that names the
// program and matches syscall.EBUSY.
func ShareClaim(path string) (*Claim, error) {
	c := &Claim{path: path, fd: -1}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return c, nil // the open of the device for I/O says what is wrong
	}
	c.dev = uint64(st.Rdev)
	for began := time.Now(); ; time.Sleep(claimPause) {
		err := c.take()
		if !errors.Is(err, syscall.EBUSY) {
			return c, nil // the open of the device for I/O reports any other error
		}
		// A mount that has just begun or ended is between its two system calls.
		err = deviceBusy(path, c.dev, time.Since(began) > lockWait)
		if err == nil {
			continue
		}
		if errors.Is(err, ErrBusy) {
			return c, nil
		}
		return nil, err
	}
}

// TakeOver takes the claim if no other mount has it any more. It tries once.
func (c *Claim) TakeOver() (took bool) { return c.take() == nil }

// IsHeld reports whether this mount has the claim, or the device is a plain file.
func (c *Claim) IsHeld() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dev == 0 || c.fd >= 0
}

// Rival returns an error that names the foreign program that has the device although mounts
// use it, or nil. Such a program got the device when the mount that had the claim ended.
func (c *Claim) Rival() error {
	if err := c.take(); !errors.Is(err, syscall.EBUSY) {
		return nil
	}
	if err := ExplainBusy(c.path); !errors.Is(err, ErrBusy) {
		return err
	}
	return nil
}

// Path is the device's.
func (c *Claim) Path() string { return c.path }

// errHeld is the error of take if this mount has the claim, or there is none to take.
var errHeld = errors.New("block: the claim is held")

func (c *Claim) take() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dev == 0 || c.fd >= 0 || c.closed {
		return errHeld
	}
	// Not for writing: when such a descriptor closes udev looks at the device again.
	fd, err := openRetry(c.path, unix.O_RDONLY|unix.O_EXCL|openFileFlags)
	if err != nil {
		return err
	}
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	if err == nil && uint64(st.Rdev) != c.dev {
		err = unix.ENXIO // the node belongs to another device by now
	}
	if err == nil {
		err = unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLK,
			&unix.Flock_t{Type: unix.F_RDLCK, Whence: io.SeekStart, Start: claimOff(c.dev), Len: 1})
	}
	if err != nil {
		_ = unix.Close(fd)
		return err
	}
	c.fd = fd
	return nil
}

// Close gives the claim up. The device should be closed before.
func (c *Claim) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	fd := c.fd
	c.fd, c.closed = -1, true
	if fd < 0 {
		return nil
	}
	if err := unix.Close(fd); err != nil {
		return fmt.Errorf("block: close the claim of %s: %w", c.path, err)
	}
	return nil
}

func claimOff(dev uint64) int64 {
	return claimBase + int64(unix.Major(dev))<<32 + int64(unix.Minor(dev))
}

// claimedByMount reports whether a mount of this host has the claim of a device.
func claimedByMount(dev uint64) bool {
	locks, err := os.ReadFile("/proc/locks")
	off := strconv.FormatInt(claimOff(dev), 10)
	return err == nil && strings.Contains(string(locks), " "+off+" "+off+"\n")
}

// ExplainBusy says why the kernel refused exclusive use of a block device. The error matches
// syscall.EBUSY, and [ErrBusy] if a mount of this host uses the device.
func ExplainBusy(path string) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return Refuse(syscall.EBUSY, "%s is in use", path)
	}
	return deviceBusy(path, uint64(st.Rdev), true)
}

// deviceBusy is [ExplainBusy], or nil if the user is not found and sure is false.
func deviceBusy(path string, dev uint64, sure bool) error {
	if claimedByMount(dev) {
		return Refuse(ErrBusy, "%s is in use by a mount of a ScoutFS volume on this host", path)
	}
	users := kernelUsers(dev)
	if len(users) == 0 && !sure {
		return nil
	}
	if len(users) == 0 {
		users = processesWith(dev)
	}
	if len(users) == 0 {
		return Refuse(syscall.EBUSY, "%s is in use by a program that this host does not show", path)
	}
	return Refuse(syscall.EBUSY, "%s is in use: %s", path, strings.Join(users, ", "))
}
