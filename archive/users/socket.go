// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package users connects the commands of ordinary users with the agent of their mount.
//
// A command walks the tree with the rights of its user, and sends inode numbers. With each number
// it sends the value of the xattr [client.ProofXattr] for a challenge that the agent has chosen.
// The kernel gives that value only to a caller that may read the file. So the agent checks no
// modes, and it neither gets nor tells a path. It takes no descriptors either: closing one of a
// user's own FUSE file system can wait forever.
//
// A deleted file has no such proof, so a [Search] has paths, and the agent checks the permissions.
package users

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/host/hostdir"
)

// SocketDir has a socket DEVICE.RANDOM for each agent of the host.
const SocketDir = "/run/scoutfs/agents"

// Listener is where an agent gets connections.
type Listener interface {
	Accept() (_ net.Conn, uid uint32, _ error)
	Close() error
}

// unready starts the name of a socket that does not listen yet.
const unready = "new."

// Listen makes a socket in dir for the mount with a device number. It removes those of dead agents.
func Listen(dir string, dev uint64) (Listener, error) {
	if err := hostdir.Make(filepath.Dir(dir), filepath.Base(dir), 0o755); err != nil {
		return nil, err
	}
	list, _ := os.ReadDir(dir)
	for _, e := range list {
		path := filepath.Join(dir, e.Name())
		if strings.HasPrefix(e.Name(), unready) {
			continue
		}
		if c, err := hostdir.Dial(path); err == nil {
			c.Close()
		} else if errors.Is(err, unix.ECONNREFUSED) {
			_ = os.Remove(path)
		}
	}
	name := strings.ToLower(rand.Text()[:10])
	l, err := hostdir.Listen(filepath.Join(dir, unready+name), 0o666)
	if err != nil {
		return nil, fmt.Errorf("listen in %s: %w", dir, err)
	}
	if err := l.Rename(filepath.Join(dir, fmt.Sprint(dev, ".", name))); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// ErrNoAgent says that no agent of root listens for a mount.
var ErrNoAgent = errors.New("no archive agent runs")

// Dial connects to an agent of the mount with a device number.
func Dial(dir string, dev uint64) (net.Conn, error) {
	list, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return nil, err
	}
	failure := ErrNoAgent
	for _, e := range list {
		if !strings.HasPrefix(e.Name(), fmt.Sprint(dev, ".")) {
			continue
		}
		c, err := hostdir.Dial(filepath.Join(dir, e.Name()))
		if err == nil {
			return c, nil
		}
		if !errors.Is(err, unix.ECONNREFUSED) && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EPERM) {
			failure = fmt.Errorf("cannot reach the archive agent, try again: %w", err)
		}
	}
	return nil, failure
}
