// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Codes of notifications, sent in place of a reply's error.
const (
	notifyInvalInode = 2
	notifyInvalEntry = 3
	notifyStore      = 4
	notifyRetrieve   = 5
	notifyPrune      = 9
)

// InvalInode makes the kernel forget what it cached of an inode: attributes,
// and pages of n bytes from off (n <= 0: to the end). A negative off only
// drops attributes and returns at once; otherwise it blocks while a READ, or a
// WRITE of part of a page, of the inode waits for a reply. known is false for
// inodes that the kernel does not have, which is no error; it may be about to
// read a reply that makes it know one. The caller must hold no lock that a request
// handler needs.
func (c *Conn) InvalInode(node uint64, off, n int64) (known bool, err error) {
	var b [24]byte
	binary.LittleEndian.PutUint64(b[0:], node)
	binary.LittleEndian.PutUint64(b[8:], uint64(off))
	binary.LittleEndian.PutUint64(b[16:], uint64(n))
	err = c.notify(notifyInvalInode, b[:])
	if err == unix.ENOENT {
		return false, nil
	}
	return err == nil, c.notifyError(notifyInvalInode, err)
}

// Store puts data into the kernel's pages of an inode, which grows in the kernel's eyes if they
// end behind its end. It blocks as InvalInode does.
func (c *Conn) Store(node uint64, off int64, data []byte) error {
	b := make([]byte, 24, 24+len(data))
	binary.LittleEndian.PutUint64(b[0:], node)
	binary.LittleEndian.PutUint64(b[8:], uint64(off))
	binary.LittleEndian.PutUint32(b[16:], uint32(len(data)))
	return c.notifyError(notifyStore, c.notify(notifyStore, append(b, data...)))
}

// Prune makes the kernel drop unused names of inodes, so that it forgets
// those inodes soon. It returns at once. Kernels without it answer EINVAL.
func (c *Conn) Prune(nodes []uint64) error {
	b := make([]byte, 16, 16+8*len(nodes))
	binary.LittleEndian.PutUint32(b, uint32(len(nodes)))
	for _, n := range nodes {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return c.notifyError(notifyPrune, c.notify(notifyPrune, b))
}

// fdGate keeps notifications away from a descriptor that is closed, whose number may belong to
// another file by then: while a mount ends, other mounts still take its locks away.
type fdGate struct {
	// held while the descriptor is used; a notification may wait in the kernel until the connection
	// ends
	mu     sync.RWMutex
	closed bool // guarded by mu

	// notifying counts the users of mu that may wait in the kernel. A token never waits, and the
	// transport sends tokens at any time, so they are not counted.
	notifying atomic.Int32
}

func (g *fdGate) close(fd int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	unix.Close(fd)
}

// send writes a message to the descriptor. ENODEV is what the kernel says of a connection that has
// ended.
func (g *fdGate) send(fd int, msg [][]byte) error {
	g.notifying.Add(1)
	defer g.notifying.Add(-1)
	return g.sendToken(fd, msg)
}

// sendToken is send for a message that cannot wait in the kernel.
func (g *fdGate) sendToken(fd int, msg [][]byte) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.closed {
		return unix.ENODEV
	}
	for {
		if _, err := unix.Writev(fd, msg); err != unix.EINTR {
			return err
		}
	}
}

// notify sends one notification. The error is a bare errno.
func (c *Conn) notify(code int32, body []byte) error {
	return c.fdOpen.send(c.fd, notification(code, body))
}

func notification(code int32, body []byte) [][]byte {
	msg := make([]byte, outHeaderSize, outHeaderSize+len(body))
	binary.LittleEndian.PutUint32(msg[0:], uint32(outHeaderSize+len(body)))
	binary.LittleEndian.PutUint32(msg[4:], uint32(code))
	return [][]byte{append(msg, body...)}
}

func (c *Conn) notifyError(code int32, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("fuse: notification %d to %s: %w", code, c.dir, err)
}
