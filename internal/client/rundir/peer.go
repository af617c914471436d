// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"fmt"
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/internal/base/text"
	"scoutfs/internal/host/hostdir"
)

// checkPeer refuses the other end of a socket unless it is root or the user of this process. The
// modes of the directories say the same, but an administrator can change those by mistake.
func checkPeer(c syscall.Conn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var peer *unix.Ucred
	ask := func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }
	if err := raw.Control(ask); err != nil {
		return err
	}
	if err != nil {
		return fmt.Errorf("find the user of a control socket: %w", err)
	}
	if !hostdir.IsTrusted(peer.Uid) {
		return fmt.Errorf("process %d of user %d is on its control socket; stop that process and check the run "+
			"directory: %w", peer.Pid, peer.Uid, text.Explained(syscall.EPERM))
	}
	return nil
}

// AcceptUnix returns the next connection of root. It closes those of other users unread.
func (l *Listener) AcceptUnix() (*net.UnixConn, error) {
	for {
		c, err := l.socket.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if checkPeer(c) == nil {
			return c, nil
		}
		c.Close()
	}
}
