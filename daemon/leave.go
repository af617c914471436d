// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/client/rundir"
	"scoutfs/daemon/systemd"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// A daemon that gets SIGTERM ends when no program uses its mount any more. If it unmounted
// earlier, the programs would create their next files on the disk below the mount point, without
// an error. The kernel calls a mount busy only while a file on it is open, and many programs open
// a file, write it and close it again: so the mount must also have been idle for a while.

const (
	// quietTime is how long the mount must have been idle.
	quietTime = 3 * time.Second
	// leavePoll is how often the daemon tries to unmount: one system call that reaches no device.
	leavePoll = 500 * time.Millisecond
)

// useMonitor records when a program last used the mount. It starts when it is enabled.
type useMonitor struct {
	fuseconn.Handler
	on     atomic.Bool
	last   atomic.Int64  // the time of the last use, in nanoseconds since 1970
	thread atomic.Uint32 // the ID of the thread of that use; 0 if its PID namespace is not visible here
}

// HandleRequest implements [fuseconn.Handler].
func (u *useMonitor) HandleRequest(in, out [][]byte) (n int, status fuse.Status) {
	if u.on.Load() && len(in[0]) >= requestHeader && !fromKernel(binary.LittleEndian.Uint32(in[0][4:])) {
		u.thread.Store(binary.LittleEndian.Uint32(in[0][32:]))
		u.last.Store(time.Now().UnixNano())
	}
	return u.Handler.HandleRequest(in, out)
}

// StartRead implements [fuseconn.Transferrer]. Requests that are recorded go to HandleRequest.
func (u *useMonitor) StartRead(in *fuse.ReadIn, buf []byte) fuseconn.Transfer {
	if t, ok := u.Handler.(fuseconn.Transferrer); ok && !u.on.Load() {
		return t.StartRead(in, buf)
	}
	return nil
}

// StartWrite is like StartRead.
func (u *useMonitor) StartWrite(in *fuse.WriteIn, data []byte) fuseconn.Transfer {
	if t, ok := u.Handler.(fuseconn.Transferrer); ok && !u.on.Load() {
		return t.StartWrite(in, data)
	}
	return nil
}

// Follow implements [fuseconn.Follower].
func (u *useMonitor) Follow(unique uint64) fuseconn.Replied {
	if f, ok := u.Handler.(fuseconn.Follower); ok {
		return f.Follow(unique)
	}
	return nil
}

// Deferred implements [fuseconn.Deferrer].
func (u *useMonitor) Deferred(unique uint64) fuseconn.Wait {
	if d, ok := u.Handler.(fuseconn.Deferrer); ok {
		return d.Deferred(unique)
	}
	return nil
}

// requestHeader is the length of the header of every request.
const requestHeader = 40

// fromKernel reports whether a request of this kind does not show that a program uses the mount:
// the kernel sends it on its own, for caches and for files that programs have closed, or for
// programs that scan all mounts.
func fromKernel(opcode uint32) bool {
	switch opcode {
	case 2, 42, // FORGET, BATCH_FORGET
		15, 16, // READ, WRITE: an open file keeps the mount busy
		17,         // STATFS
		18, 25, 29, // RELEASE, FLUSH, RELEASEDIR
		36, 38, 41, 50: // INTERRUPT, DESTROY, NOTIFY_REPLY, SYNCFS
		return true
	}
	return false
}

// leaveWhenFree unmounts when no program uses the mount any more. ctx ends when the kernel has
// closed the connection, after the last mount namespace has dropped the mount.
func (d *Daemon) leaveWhenFree(ctx context.Context) {
	dev := mountpoint.Dev(d.args.Dir)
	defer d.args.runDir().BarLooks(d.args.Dir).Close()
	began := time.Now()
	d.use.last.Store(began.UnixNano())
	d.use.on.Store(true)
	go d.stopAgentLast(ctx, dev)
	tick := time.NewTicker(leavePoll)
	defer tick.Stop()
	for reported, gone := false, false; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !gone && time.Since(time.Unix(0, d.use.last.Load())) >= quietTime {
			err := d.conn.TryUnmount()
			gone = err == nil || errors.Is(err, unix.EINVAL)
			if gone {
				began, reported = time.Now(), false
			}
		}
		if reported || time.Since(began) < quietTime+leavePoll {
			continue
		}
		reported = true
		what := "the mount is in use and stays until it is free; stop the programs that use it"
		if gone {
			what = "unmounted, but another mount namespace still has the volume; stop the programs there"
		}
		d.log.Warn(what, "dir", d.args.Dir, "users", d.users(dev))
		systemd.Notify("STATUS=" + what)
	}
}

// users names the processes that keep the mount busy, or else the process that used it last.
func (d *Daemon) users(dev string) []string {
	users := rundir.Users(dev)
	if thread := d.use.thread.Load(); len(users) == 0 && thread != 0 {
		if name, err := procfs.Process(thread).Name(); err == nil {
			users = append(users, fmt.Sprintf("%s (pid %d)", name, thread))
		}
	}
	return users
}
