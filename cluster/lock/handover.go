// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import "scoutfs/format"

// Grants returns the locks that the mount holds, for [Client.Restore]. ok is false if a lock is
// being requested or revoked.
func (c *Client) Grants() (grants []format.NetLock, ok bool) {
	for _, lk := range c.all() {
		lk.mu.Lock()
		quiet, mode := lk.quietLocked(), lk.mode()
		lk.mu.Unlock()
		if !quiet {
			return nil, false
		}
		if mode != format.LockNull {
			grants = append(grants, format.NetLock{
				Key: lk.Start, WriteSeq: lk.WriteSeq(), OldMode: format.LockNull, NewMode: mode,
			})
		}
	}
	return grants, true
}

// Restore makes a new client hold the locks that the server has granted to an earlier client of the
// same mount. All changes under them have to be committed.
func (c *Client) Restore(grants []format.NetLock) {
	for i := range grants {
		lk := c.obtain(rangeNamed(&grants[i].Key))
		c.grantLocked(lk, &grants[i])
		lk.mu.Unlock()
	}
}
