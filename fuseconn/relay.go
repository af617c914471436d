// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/internal/host/mountpoint"
	"scoutfs/internal/host/procfs"
)

// relay is a file system of the type fuseblk that is attached to no directory, so that no mount
// table shows it. sync(2) sends it SYNCFS, and waits for the reply.
//
// Each sync of the host would hang if the relay outlived its daemon. But a killed process keeps its
// descriptors until its last thread has exited, and a thread may wait for a device or for the
// daemon's own mount. So the relay's descriptors belong to one thread that shares them with no
// other, and that only copies messages between the kernel and a socket. A kill or an exec ends
// that thread at once, and with it the relay and its loop device.
type relay struct {
	socket   *os.File      // each message is a request or a reply
	ready    chan error    // gets the result of the start
	answered chan struct{} // closed when the kernel has the first reply, or will get none
	ended    chan struct{} // closed when the kernel has dropped the file system
}

// relayBuffer is the least that the kernel accepts for the read of a request.
const relayBuffer = 8192

// startRelay starts a relay in the background. It must be closed.
func startRelay() (*relay, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("socketpair: %w", err)
	}
	_ = unix.SetNonblock(fds[0], true) // makes NewFile start the runtime's poller, see ownDescriptors
	r := &relay{
		socket: os.NewFile(uintptr(fds[0]), "relay"),
		ready:  make(chan error, 1), answered: make(chan struct{}), ended: make(chan struct{}),
	}
	separate := make(chan error)
	mountpoint.GoOnOwnThread(func() {
		defer close(r.ended)
		err := ownDescriptors(fds[1])
		if separate <- err; err == nil {
			r.run(fds[1])
		}
	})
	err = <-separate
	unix.Close(fds[1])
	if err != nil {
		r.socket.Close()
		return nil, err
	}
	return r, nil
}

// ownDescriptors gives the calling thread a table of descriptors of its own. That has only keep,
// standard error and the descriptors of the runtime's poller, which any thread may have to use.
func ownDescriptors(keep int) error {
	if err := unix.Unshare(unix.CLONE_FILES); err != nil {
		return fmt.Errorf("unshare: %w", err)
	}
	open, err := procfs.ThreadDescriptors()
	if err != nil {
		return err
	}
	poller := []string{"anon_inode:[eventpoll]", "anon_inode:[eventfd]"}
	for _, d := range open {
		if d.FD != keep && d.FD != unix.Stderr && !slices.Contains(poller, d.Target) {
			unix.Close(d.FD)
		}
	}
	return nil
}

// run makes the file system, and copies its messages until the kernel or the socket's peer closes.
func (r *relay) run(socket int) {
	defer unix.Close(socket)
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		r.ready <- fmt.Errorf("open /dev/fuse: %w", err)
		return
	}
	spec := mountpoint.Spec{
		Source: "/scoutfs-sync", Subtype: "scoutfs-sync", Options: mountpoint.OwnerOptions(),
		Loop: mountpoint.RelayLoops,
	}
	mnt, err := spec.DetachedOnLoop(device)
	if r.ready <- err; err != nil {
		unix.Close(device)
		return
	}
	answered := sync.OnceFunc(func() { close(r.answered) })
	copyMessages(device, socket, answered)
	answered()
	// The end of the mount waits for a reply to DESTROY unless the device is closed. When the
	// thread is killed, the kernel also keeps this order: it ends mounts after it has closed files.
	unix.Close(device)
	unix.Close(mnt)
}

func copyMessages(device, socket int, onReply func()) {
	b := make([]byte, relayBuffer)
	fds := []unix.PollFd{{Fd: int32(device), Events: unix.POLLIN}, {Fd: int32(socket), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(fds, -1); err != nil {
			continue // it was interrupted, or memory is short
		}
		for i, from := range fds {
			if from.Revents == 0 {
				continue
			}
			n, err := unix.Read(int(from.Fd), b)
			if err == unix.EAGAIN || err == unix.EINTR || err == unix.ENOENT { // the request was withdrawn
				continue
			}
			if n <= 0 {
				return
			}
			for err = unix.EINTR; errors.Is(err, unix.EINTR); { // the next read sees other failures
				_, err = unix.Write(int(fds[1-i].Fd), b[:n])
			}
			if int(from.Fd) == socket {
				onReply()
			}
		}
	}
}

// close ends the relay. Calls of sync that wait for it return. It may be called more than once.
func (r *relay) close() {
	r.socket.Close()
	<-r.ended
}
