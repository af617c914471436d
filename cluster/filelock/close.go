// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"slices"
	"time"

	"scoutfs/format"
)

// Closed says that a process has closed a descriptor of an open file. The process loses all its
// locks in that file. isCaller reports whether a process id is that of the closing process. The
// result is nil if there is nothing to wait for.
//
// The locks of the open file itself end with [Client.Released], but the kernel reports that only
// after the last close has returned. So the server learns here that they may be about to end. That
// is unnecessary as long as the process that took them has not closed a descriptor.
func (c *Client) Closed(ino format.Ino, handle uint64, process Owner, isCaller func(pid uint32) bool) *Call {
	return c.eachHolder(ino, func(owner Owner, h *holder) []Lock {
		if owner == process {
			c.replace(ino, owner, h, func(spans) spans { return nil })
			return c.excess(ino, owner, WholeFile)
		}
		if !h.Spans.uses(handle) {
			return nil
		}
		if h.Closed = h.Closed || isCaller(h.PID); !h.Closed {
			return nil
		}
		h.lastClose = time.Now()
		if c.isDelegated(fileKey{ino, owner.Flock}) {
			return nil
		}
		return []Lock{{Ino: ino, Owner: owner, closing: true}}
	})
}

// Released says that an open file is gone, and releases the locks that were taken through it. These
// belong to the open file, or to a process that closed it while another thread was locking.
//
// The handle decides, and not the owner: the kernel may have given the same owner to another open
// file by now.
func (c *Client) Released(ino format.Ino, handle uint64) {
	c.eachHolder(ino, func(owner Owner, h *holder) []Lock {
		if !h.Spans.uses(handle) {
			return nil
		}
		c.replace(ino, owner, h, func(s spans) spans {
			return shrink(slices.DeleteFunc(s, func(x span) bool { return x.Handle == handle }))
		})
		return c.excess(ino, owner, WholeFile)
	})
}

func (s spans) uses(handle uint64) bool {
	return slices.ContainsFunc(s, func(x span) bool { return x.Handle == handle })
}

// eachHolder sends what fn returns for the holders of a file. The result is nil if that is nothing.
func (c *Client) eachHolder(ino format.Ino, fn func(Owner, *holder) []Lock) *Call {
	if c.inUse.Load() == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var locks []Lock
	var uid uint32
	for owner, h := range c.files[ino] {
		if more := fn(owner, h); len(more) > 0 {
			locks, uid = append(locks, more...), h.UID
		}
	}
	if len(locks) == 0 {
		return nil
	}
	k := c.newCall(Request{UID: uid})
	k.settle(locks, nil)
	return k
}
