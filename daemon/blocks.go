// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/daemon/ublk"
	"scoutfs/host/hostdir"
)

// `scoutfs block` asks a daemon through a socket that only root can reach, with one JSON value in
// each direction.

type blockRequest struct {
	Attach *ublk.Request
	Detach uint64 // the token of the device to detach
}

type blockReply struct {
	Record ublk.Record
	Error  string
	Errno  syscall.Errno
}

// askBlocks sends a request to the daemon with an ID.
func askBlocks(run rundir.Dir, id string, r blockRequest) (ublk.Record, error) {
	var reply blockReply
	socket, err := run.Dial(rundir.Blocks, id)
	if errors.Is(err, syscall.ENOENT) {
		return reply.Record, fmt.Errorf("its daemon offers no block devices: upgrade it, or mount again: %w",
			syscall.EOPNOTSUPP)
	}
	if err != nil {
		return reply.Record, fmt.Errorf("cannot reach its daemon: %w", err)
	}
	defer socket.Close()
	if json.NewEncoder(socket).Encode(r) != nil || json.NewDecoder(socket).Decode(&reply) != nil {
		return reply.Record, fmt.Errorf("its daemon ended without an answer, see its log: %w", syscall.ECONNRESET)
	}
	if reply.Error != "" {
		return reply.Record, &daemonError{text: reply.Error, errno: reply.Errno}
	}
	return reply.Record, nil
}

// serveBlocks recovers the block devices of an earlier daemon, and answers commands until stop is
// called.
func (d *Daemon) serveBlocks() (stop func()) {
	if !d.m.IsSnapshot() { // the devices with its fsid are those of the live volume
		d.blocks.Recover()
	}
	l, err := d.args.runDir().Listen(rundir.Blocks, d.m.ID())
	if err != nil {
		d.log.Warn("scoutfs block will not reach this daemon: check the run directory", "err", err)
		return func() {}
	}
	go d.acceptBlocks(l)
	return func() {
		l.Close()
		for i := 0; i < 10 && d.detaching.Load() > 0; i++ { // the command that detached the last device gets its answer
			time.Sleep(retryPause)
		}
	}
}

// acceptBlocks answers commands until l is closed.
func (d *Daemon) acceptBlocks(l *hostdir.Listener) {
	for {
		c, err := l.AcceptTrusted()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			time.Sleep(retryPause)
			continue
		}
		go d.answerBlock(c)
	}
}

func (d *Daemon) answerBlock(c net.Conn) {
	defer c.Close()
	var r blockRequest
	_ = c.SetReadDeadline(time.Now().Add(checkWait))
	err := json.NewDecoder(io.LimitReader(c, text.MaxConfig)).Decode(&r)
	var reply blockReply
	if err == nil && r.Attach != nil {
		reply.Record, err = d.blocks.Attach(*r.Attach)
	} else if err == nil {
		d.detaching.Add(1)
		defer d.detaching.Add(-1)
		err = d.blocks.Detach(r.Detach)
	}
	if err != nil {
		reply.Error, reply.Errno = oneLine(text.OfError(err)), errnoOf(err, syscall.EIO)
	}
	_ = json.NewEncoder(c).Encode(reply) // fails if the command has exited
}

// awaitDevices returns when no block device is attached any more, and none can be.
func (d *Daemon) awaitDevices() {
	for busy := d.blocks.Refuse(); busy != nil; busy = d.blocks.Refuse() {
		select {
		case <-d.m.Done(): // it was aborted, and the devices wait for the next daemon
			return
		default:
		}
		d.log.Warn("unmounted, but the daemon stays for its block devices: end them with scoutfs block detach",
			"dir", d.args.Dir)
		select {
		case <-busy:
		case <-d.m.Done():
		}
	}
}

// checkNoDevices refuses to unmount while the daemon of r serves block devices.
func checkNoDevices(run rundir.Dir, r *rundir.Record) error {
	list, _ := ublk.List(string(run)) // if this fails, the daemon still waits for its devices
	for _, d := range list {
		if d.Served && d.Mount == r.ID {
			return fmt.Errorf("%s is in use by %s: run scoutfs block detach first: %w",
				r.Dir, d.Device(), syscall.EBUSY)
		}
	}
	return nil
}
