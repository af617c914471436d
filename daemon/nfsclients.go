// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"log/slog"
	"os"
	"time"

	"scoutfs/client/rundir"
	"scoutfs/daemon/health"
	"scoutfs/daemon/systemd"
	"scoutfs/host/mountpoint"
	"scoutfs/host/nfsd"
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

// disconnectNFSClients keeps the errors of a dead mount from the clients of a server that is about
// to be stopped. It returns within holdLimit.
func disconnectNFSClients(r *rundir.Record, log *slog.Logger) {
	result := make(chan error, 1)
	go func() {
		follows, err := nfsServerFollows(r)
		if follows {
			err = nfsd.Disconnect()
		}
		if follows && err == nil {
			log.Info("the mount has ended, so the NFS server takes no calls until it is restarted", "dir", r.Dir)
		}
		result <- err
	}()
	err := os.ErrDeadlineExceeded
	select {
	case err = <-result:
	case <-time.After(holdLimit):
	}
	if err != nil {
		log.Warn("cannot disconnect the clients of NFS, which may get errors: see scoutfs health", "err", err)
	}
}

// nfsServerFollows reports whether the NFS server will be stopped when [WhileAlive] returns. Any
// other server must keep its sockets, since it may have further exports. Without systemd, the
// caller of the command has to stop a server that exports the mount.
func nfsServerFollows(r *rundir.Record) (bool, error) {
	if systemd.Running() {
		return systemd.Follows(systemd.NFSUnit, r.Dir)
	}
	return health.IsExported(r), nil
}
