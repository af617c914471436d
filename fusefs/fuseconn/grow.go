// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// noMemory is a page that nothing can be read from.
var noMemory = sync.OnceValues(func() ([]byte, error) {
	return unix.Mmap(-1, 0, page, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
})

// Grow makes the kernel take an inode for at least size bytes long, without any data. No
// notification is made for that: it is one that stores a byte at the new end, which the kernel
// cannot read. It has set the size then, and leaves its pages alone. Grow blocks while the page
// with that byte is locked.
func (c *Conn) Grow(node uint64, size int64) error {
	bad, err := noMemory()
	if err != nil {
		return fmt.Errorf("fuse: memory for notifications: %w", err)
	}
	if size <= 0 {
		return nil
	}
	b := make([]byte, outHeaderSize+24)
	binary.LittleEndian.PutUint32(b[0:], uint32(len(b)+1))
	binary.LittleEndian.PutUint32(b[4:], notifyStore)
	body := b[outHeaderSize:]
	binary.LittleEndian.PutUint64(body[0:], node)
	binary.LittleEndian.PutUint64(body[8:], uint64(size-1))
	binary.LittleEndian.PutUint32(body[16:], 1)
	err = c.fdOpen.send(c.fd, [][]byte{b, bad[:1]})
	if err == unix.EFAULT || err == unix.ENOENT { // EFAULT is intended; ENOENT: the kernel has forgotten the inode
		return nil
	}
	return c.notifyError(notifyStore, err)
}

// Refresh makes the kernel ask for the attributes of a file of this mount that is open as fd. It
// blocks until the request is served and, if the file has become shorter, while pages behind its
// end are locked.
func (c *Conn) Refresh(fd int) error {
	defer c.beginOwnCall()()
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_SIZE, new(unix.Statx_t))
	if err != nil {
		return fmt.Errorf("fuse: stat a file of %s: %w", c.dir, err)
	}
	return nil
}

// RefreshLocked is [Conn.Refresh] while the kernel has the inode locked against writes. It needs
// default_permissions and a writable mount, and asks only if the attributes are invalid.
//
// It tries to remove an xattr without a namespace, which the handler must refuse. The kernel checks
// the permission for that under the inode's lock, and changes nothing.
func (c *Conn) RefreshLocked(fd int) {
	defer c.beginOwnCall()()
	_ = unix.Removexattr(fmt.Sprint("/proc/self/fd/", fd), "none")
}

// LookUp makes the kernel look a name up in a directory of this mount that is open as dir, and
// returns the attributes that it has cached. It can block while a thread has locked the directory.
func (c *Conn) LookUp(dir int, name string) (st unix.Statx_t, err error) {
	defer c.beginOwnCall()()
	const flags = unix.AT_STATX_DONT_SYNC | unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT
	if err := unix.Statx(dir, name, flags, unix.STATX_INO, &st); err != nil {
		return st, fmt.Errorf("fuse: look up a name in %s: %w", c.dir, err)
	}
	return st, nil
}

// Rename makes the kernel rename an entry of this mount, between two directories that are open. It
// waits for the kernel's lock of all renames, and for those of both directories.
func (c *Conn) Rename(oldDir int, oldName string, newDir int, newName string) error {
	defer c.beginOwnCall()()
	if err := unix.Renameat(oldDir, oldName, newDir, newName); err != nil {
		return fmt.Errorf("fuse: rename in %s: %w", c.dir, err)
	}
	return nil
}

// beginOwnCall precedes a system call on this mount. Like a notification, that must not run while
// the connection is frozen.
func (c *Conn) beginOwnCall() (end func()) {
	c.fdOpen.notifying.Add(1)
	c.fdOpen.mu.RLock()
	return func() {
		c.fdOpen.mu.RUnlock()
		c.fdOpen.notifying.Add(-1)
	}
}
