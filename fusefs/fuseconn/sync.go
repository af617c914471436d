// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/host/mountpoint"
	"scoutfs/host/process"
)

// A mount with [Options.Syncs] has the type fuseblk, whose unmount waits for the reply to DESTROY.
// From Linux 6.18 on, the kernel also sends it SYNCFS for sync(2) and syncfs(2). On older kernels
// the handler gets that request from a [bell]. See doc/design/transport.md#sync.

const (
	blockSyncsMinor = 45 // Linux 6.18

	// RelayNode is the node of a SYNCFS before which the kernel has not waited for dirty pages.
	RelayNode = 0
	// ringUnique identifies a SYNCFS that comes from a bell.
	ringUnique = 1 << 60

	// lastRingWait limits the wait for the ring that follows DESTROY at once.
	lastRingWait = time.Second
)

// ErrNoSyncs says that this host does not let a mount have [Options.Syncs].
var ErrNoSyncs = errors.New("sync and an unmount cannot commit here")

var (
	errSyncUnwanted = errors.New("the mount has not asked for it")
	errOldMount     = errors.New("release 0.7 has made this mount")
)

// sendsSyncfs reports whether the kernel sends SYNCFS to the type fuseblk. That must be known
// before the mount, and so before the version of the protocol. Tests replace it.
var sendsSyncfs = func() bool { return process.IsKernelAtLeast(6, 18) }

// syncState is how a connection learns of sync and syncfs.
type syncState struct {
	isWanted bool
	isDirect bool  // the kernel sends SYNCFS to the mount itself
	bell     *bell // nil if there is none

	isDestroyed atomic.Bool // the handler has had DESTROY
}

// Syncs reports whether the handler gets sync(2) and syncfs(2), and why it does not get both.
func (c *Conn) Syncs() (sync, syncfs bool, why error) {
	switch s := &c.syncs; {
	case !s.isWanted:
		return false, false, errSyncUnwanted
	case s.isDirect || c.HasBellBelow():
		return true, true, nil
	default:
		return s.bell != nil, false, errOldMount
	}
}

// HasBellBelow reports whether calls of sync would hang after an exec of a program that does not
// know [State.Bell].
func (c *Conn) HasBellBelow() bool { return c.syncs.bell != nil && c.syncs.bell.loop != 0 }

// attachLoop attaches the first free loop device from a number on. The caller closes it.
func (c *Conn) attachLoop(first uint32) (loop int, err error) {
	if err := mountpoint.KeepNamespace(); err != nil {
		return -1, err
	}
	if sendsSyncfs() {
		c.syncs.isDirect = true
		return mountpoint.AttachEmptyLoop(first)
	}
	// The close of the loop device can wait for a ring, so a killed daemon must close the bell
	// first. The kernel closes the descriptors of a process from the highest one down.
	kept, err := unix.FcntlInt(uintptr(c.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	b, mnt, err := mountBell(0, kept+1, c.log)
	if err != nil {
		unix.Close(kept)
		return -1, err
	}
	defer unix.Close(mnt)
	b.loop = kept
	c.startBell(b)
	loop, err = mountpoint.AttachLoop(first, mnt)
	if err != nil {
		return -1, err
	}
	return loop, unix.Dup3(loop, kept, unix.O_CLOEXEC)
}

func (c *Conn) startBell(b *bell) {
	c.syncs.bell, b.arm, b.commit = b, c.arm, c.commitForRing
	go b.serve()
}

// adoptSyncs continues the bell of the previous program, or starts one for a mount of release 0.7.
func (c *Conn) adoptSyncs(s *State) {
	if s.Bell != nil {
		b := newBell(s.Bell.FD, c.log)
		b.loop, b.ring = s.Bell.Loop, s.Bell.Ring
		c.startBell(b)
		return
	}
	if !c.syncs.isWanted || c.syncs.isDirect || c.Minor() < blockSyncsMinor {
		return
	}
	if err := c.startRelay(); err != nil {
		c.log.Info("fuse: sync does not commit", "dir", c.dir, "because", err)
	}
}

// startRelay starts a bell of the type fuseblk. An exec ends it.
func (c *Conn) startRelay() error {
	loop, err := mountpoint.AttachEmptyLoop(mountpoint.RelayLoops)
	if err != nil {
		return err
	}
	defer unix.Close(loop)
	b, mnt, err := mountBell(loop, 0, c.log)
	if err != nil {
		return err
	}
	b.mnt = mnt
	c.startBell(b)
	return nil
}

// arm makes a page of the loop device dirty. That must precede the commit for a ring, since a call
// of sync that finds no dirty page only waits until that ring is answered. It must not be repeated
// for a ring: a call that finds the page dirty may keep it locked during that wait.
func (c *Conn) arm(off int64) {
	if !c.HasBellBelow() || c.syncs.isDestroyed.Load() || c.ended.Load() {
		return
	}
	if _, err := unix.Pwrite(c.syncs.bell.loop, make([]byte, page), off); err != nil {
		c.log.Error("fuse: sync would no longer commit, so the mount ends: mount again", "dir", c.dir, "err", err)
		_ = c.Abort() // it fails if the mount is gone or covered
	}
}

// commitForRing gives a SYNCFS to the handler, after the pause if there is one.
func (c *Conn) commitForRing() (errno unix.Errno, isLast bool) {
	select {
	case <-c.begun:
	case <-c.stopped:
	}
	header := fuse.InHeader{Length: inHeaderSize, Opcode: opSyncfs, Unique: ringUnique, NodeId: fuse.FUSE_ROOT_ID}
	switch {
	case !c.HasBellBelow(): // after the unmount, its ring waits for EndSyncs
		header.NodeId = RelayNode
		return c.handleOwn(header), c.ended.Load()
	case c.syncs.isDestroyed.Load():
		return 0, true
	case c.ended.Load():
		return unix.EIO, false
	}
	return c.handleOwn(header), false
}

// handleOwn gives the handler a request that the kernel has not sent, and returns its error.
func (c *Conn) handleOwn(header fuse.InHeader) unix.Errno {
	in, _ := binary.Append(nil, binary.LittleEndian, header)
	a, out := c.enter(nil), make([]byte, page)
	defer c.leave(a)
	for {
		a.begin(in)
		_, wait := c.dispatch(c.handler, [][]byte{in}, [][]byte{out}, a.unique.Load())
		a.end()
		if wait == nil {
			return unix.Errno(-int32(binary.LittleEndian.Uint32(out[4:])))
		}
		resumed := make(chan struct{})
		wait.Then(func() { close(resumed) })
		<-resumed
	}
}

// succeed writes a reply without a result, and returns its length.
func succeed(out []byte, unique uint64) int {
	n, _ := binary.Encode(out, binary.LittleEndian, fuse.OutHeader{Length: outHeaderSize, Unique: unique})
	return n
}

// EndSyncs must be called after [Conn.Serve] if the mount has [Options.Syncs], as soon as the last
// changes are durable or lost.
func (c *Conn) EndSyncs() {
	b := c.syncs.bell
	if b == nil {
		return
	}
	if c.syncs.isDestroyed.Load() { // the kernel would log a failed write
		select {
		case <-b.ended:
		case <-time.After(lastRingWait):
		}
	}
	b.close()
}

// noSyncs explains why a mount cannot have [Options.Syncs].
func noSyncs(dir string, err error) error {
	return fmt.Errorf("mount %s: %w without a loop device (%w)", dir, ErrNoSyncs, err)
}
