// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"net"
	"os"
	"path/filepath"
	"slices"

	"scoutfs/host/hostdir"
)

// Service names a kind of request that daemons take through a socket. Only root can reach it.
type Service string

// The services of a daemon.
const (
	Upgrades Service = "upgrade"
	Blocks   Service = "attach"
	// Connection sends each peer a copy of the daemon's descriptor of /dev/fuse.
	Connection Service = "connection"
)

// Alive is the socket of `scoutfs while-alive`. The daemon connects to it when its mount is about
// to fail, and the command closes the connection when it is ready for that.
const Alive Service = "alive"

// dir lies two levels down, since scripts take RUNDIR/*/ID for status trees.
func (s Service) dir() string { return "sockets/" + string(s) }

func (d Dir) sockets(s Service) string { return filepath.Join(string(d), s.dir()) }

// Listen makes a socket of the daemon with an ID. It removes those of the daemon's previous
// program, and those of daemons that have no record.
func (d Dir) Listen(s Service, id string) (*hostdir.Listener, error) {
	dir := d.sockets(s)
	if err := hostdir.Make(string(d), s.dir(), 0o700); err != nil {
		return nil, err
	}
	sockets, _ := os.ReadDir(dir)
	records := d.Records()
	for _, e := range sockets {
		if e.Name() == id || !slices.ContainsFunc(records, func(r *Record) bool { return r.ID == e.Name() }) {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
	return hostdir.Listen(filepath.Join(dir, id), 0o600)
}

// Dial connects to the daemon with an ID. It fails with ENOENT if that does not offer the service.
func (d Dir) Dial(s Service, id string) (*net.UnixConn, error) {
	return hostdir.Dial(filepath.Join(d.sockets(s), id))
}
