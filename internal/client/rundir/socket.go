// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/internal/host/hostdir"
)

// Service names a kind of request that daemons take through a socket. Only root can reach it.
type Service string

// The services of a daemon.
const (
	Upgrades Service = "upgrade"
	Blocks   Service = "attach"
)

// dir lies two levels down, since scripts take RUNDIR/*/ID for status trees.
func (s Service) dir() string { return "sockets/" + string(s) }

func (d Dir) sockets(s Service) string { return filepath.Join(string(d), s.dir()) }

// Listener is the socket of a daemon.
type Listener struct {
	socket *net.UnixListener
	path   string
}

// Close closes the socket and removes its file.
func (l *Listener) Close() error {
	_ = os.Remove(l.path)
	return l.socket.Close()
}

// Listen makes a socket of the daemon with an ID. It removes those of the daemon's previous
// program, and those of daemons that have no record.
func (d Dir) Listen(s Service, id string) (*Listener, error) {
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
	f, err := socketIn(dir, id, unix.Bind)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := os.Chmod(filepath.Join(dir, id), 0o600); err != nil {
		return nil, err
	}
	if err := unix.Listen(int(f.Fd()), 8); err != nil {
		return nil, err
	}
	l, err := net.FileListener(f)
	if err != nil {
		return nil, err
	}
	return &Listener{l.(*net.UnixListener), filepath.Join(dir, id)}, nil
}

// Dial connects to the daemon with an ID. It fails with ENOENT if that does not offer the service.
func (d Dir) Dial(s Service, id string) (*os.File, error) {
	socket, err := socketIn(d.sockets(s), id, unix.Connect)
	if err != nil {
		return nil, err
	}
	if err := checkPeer(socket); err != nil {
		socket.Close()
		return nil, err
	}
	return socket, nil
}

// socketIn makes a socket, and binds or connects it to a name in the directory path. The address
// leads through a descriptor, since it has room for 108 bytes only.
func socketIn(path, name string, attach func(int, unix.Sockaddr) error) (*os.File, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := attach(fd, &unix.SockaddrUnix{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name)}); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}
