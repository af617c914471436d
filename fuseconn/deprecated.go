// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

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
