// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// InvalEntry makes the kernel forget one name. It blocks while a LOOKUP in
// the directory waits for a reply, so it must not be used by revocations.
//
// Deprecated: Use [Conn.ExpireEntry].
func (c *Conn) InvalEntry(parent uint64, name string) error {
	b := make([]byte, 16, 16+len(name)+1)
	binary.LittleEndian.PutUint64(b[0:], parent)
	binary.LittleEndian.PutUint32(b[8:], uint32(len(name)))
	b = append(b, name...)
	err := c.notify(notifyInvalEntry, append(b, 0))
	if err == unix.ENOENT {
		return nil
	}
	return c.notifyError(notifyInvalEntry, err)
}

// Loops is how many loops exist, idle or handling a request.
//
// Deprecated: The number depends on the transport, and says nothing about the load.
func (c *Conn) Loops() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.active)
}

// IncEpoch makes the kernel drop every cached name when it is next used. It returns at once.
// Kernels before 6.16 answer EINVAL.
//
// Deprecated: It unmounts what is mounted on those names. Use [Conn.ExpireEntry].
func (c *Conn) IncEpoch() error { return c.notifyError(notifyIncEpoch, c.notify(notifyIncEpoch, nil)) }
