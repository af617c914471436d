// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package hostdir

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
)

// Listener is a Unix socket that knows the users of its peers.
type Listener struct {
	socket *net.UnixListener
	path   string
}

// Listen makes a socket. The path may be longer than the address of a socket.
func Listen(path string, mode fs.FileMode) (*Listener, error) {
	socket, err := atAddress(path, func(a *net.UnixAddr) (*net.UnixListener, error) {
		return net.ListenUnix("unix", a)
	})
	if err != nil {
		return nil, err
	}
	socket.SetUnlinkOnClose(false) // the socket's address no longer leads to the directory
	l := &Listener{socket, path}
	if err := os.Chmod(path, mode); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// Rename moves the file of the socket.
func (l *Listener) Rename(path string) error {
	if err := os.Rename(l.path, path); err != nil {
		return err
	}
	l.path = path
	return nil
}

// Close closes the socket and removes its file.
func (l *Listener) Close() error {
	_ = os.Remove(l.path)
	return l.socket.Close()
}

// Accept returns the next connection of any user.
func (l *Listener) Accept() (_ net.Conn, uid uint32, _ error) {
	for {
		c, err := l.socket.AcceptUnix()
		if err != nil {
			return nil, 0, err
		}
		if peer, err := peerOf(c); err == nil {
			return c, peer.Uid, nil
		}
		c.Close()
	}
}

// AcceptTrusted returns the next connection of root or the user of this process, and closes others
// unread. The modes of the files say the same, but an administrator can change those by mistake.
func (l *Listener) AcceptTrusted() (*net.UnixConn, error) {
	for {
		c, uid, err := l.Accept()
		if err != nil {
			return nil, err
		}
		if IsTrusted(uid) {
			return c.(*net.UnixConn), nil
		}
		c.Close()
	}
}

// Dial connects to a socket. It fails with EPERM unless root or the user of this process listens,
// and with EAGAIN if the backlog is full.
func Dial(path string) (*net.UnixConn, error) {
	c, err := atAddress(path, func(a *net.UnixAddr) (*net.UnixConn, error) { return net.DialUnix("unix", nil, a) })
	if err != nil {
		return nil, err
	}
	peer, err := peerOf(c)
	if err == nil && !IsTrusted(peer.Uid) {
		err = fmt.Errorf("process %d of user %d is on its control socket; stop that process and check the run "+
			"directory: %w", peer.Pid, peer.Uid, text.Explained(syscall.EPERM))
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// atAddress calls open with an address for a path. The address leads through a descriptor, since it
// has room for 108 bytes only.
func atAddress[S any](path string, open func(*net.UnixAddr) (*S, error)) (*S, error) {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	socket, err := open(&net.UnixAddr{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path))})
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return nil, errno // the address would mean nothing to the user
	}
	return socket, err
}

func peerOf(c *net.UnixConn) (peer *unix.Ucred, _ error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	ask := func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }
	if err := raw.Control(ask); err != nil {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("find the user of a control socket: %w", err)
	}
	return peer, nil
}
