// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"time"

	"scoutfs/internal/host/mountpoint"
	"scoutfs/internal/host/nfsd"
)

// The NFS server keeps a client whose lease has run out until one of its locks is in the way of
// another one in the kernel's table. Locks that hold across hosts are not in that table, and the
// other one may be wanted on any host. So the daemon ends such a client at once, as the server did
// before Linux 5.19.

// lapsedPoll is short beside a lease, which is 90 s by default.
const lapsedPoll = 5 * time.Second

// expireNFSClients frees the locks of dead clients until the daemon exits.
func (d *Daemon) expireNFSClients() {
	var major, minor uint32
	if _, err := fmt.Sscanf(mountpoint.Dev(d.args.Dir), "%d:%d", &major, &minor); err != nil {
		return // the volume is unmounted already
	}
	for hasWarned := false; ; {
		select {
		case <-d.unserved:
			return
		case <-time.After(lapsedPoll):
		}
		for _, c := range nfsd.LapsedHolders(nfsd.Clients, major, minor) {
			address := c.Address()
			if err := c.Expire(); err == nil {
				d.log.Info("a client of NFS has not renewed its lease, and has lost its locks", "client", address)
			} else if !hasWarned {
				hasWarned = true
				d.log.Warn("cannot free the locks of a dead client of NFS: write expire to its file ctl",
					"client", address, "dir", c, "err", err)
			}
		}
	}
}
