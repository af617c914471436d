// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/host/mountpoint"
	"scoutfs/host/process"
)

// Some kernels never cache the ACL of a FUSE root, so each path through it costs a GETXATTR. With
// [Options.HideRoot], the mount's top directory is then another node, below that root. The kernel
// has to look it up first, so the mount is attached only while it is served. See
// doc/design/transport.md#the-top-directory.

const (
	// TopNode is the node of the top directory if the root is hidden.
	TopNode = ^uint64(2)
	// TopName is its name in the root. The mount table shows it.
	TopName = ".top"
)

// top is what a connection knows of its top directory.
type top struct {
	hidesRoot atomic.Bool
	isProbing atomic.Bool   // no other program can reach the mount, and answerProbe answers
	aclReads  atomic.Int32  // the GETXATTRs of the probe
	owner     atomic.Uint32 // the user that the probe shows for the root

	isPending atomic.Bool   // the mount is not attached, and requests have to wait
	settled   chan struct{} // closed when the mount is attached or err is set; nil if it always was
	err       error
}

// TopNode returns the node of the mount's top directory, which is 1 or [TopNode].
func (c *Conn) TopNode() uint64 {
	if c.top.hidesRoot.Load() {
		return TopNode
	}
	return fuse.FUSE_ROOT_ID
}

// Attached waits until the mount is on its directory, which may need [Conn.Serve]. After an error,
// Serve returns.
func (c *Conn) Attached() error {
	if c.top.settled != nil {
		<-c.top.settled
	}
	return c.top.err
}

// attachLate begins a mount whose root may be hidden, and reports whether it has.
func (c *Conn) attachLate(spec *mountpoint.Spec, replaces bool, o Options) bool {
	if !o.HideRoot || !process.IsKernelAtLeast(6, 15) { // older kernels clone no detached mount
		return false
	}
	mnt, err := spec.Detached(c.fd)
	if err != nil {
		return false
	}
	var st unix.Statx_t
	_ = unix.Statx(mnt, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st) // it asks no daemon
	c.dev = fmt.Sprint(st.Dev_major, ":", st.Dev_minor)
	t := &c.top
	t.settled = make(chan struct{})
	t.isProbing.Store(true)
	t.isPending.Store(true)
	go func() {
		defer close(t.settled)
		if err := c.attachServed(os.NewFile(uintptr(mnt), c.dir), replaces); err != nil {
			t.err = cmp.Or(c.err(), fmt.Errorf("mount %s: %w", c.dir, err))
			return
		}
		c.noteAttached(o)
		c.setReadAhead()
		c.tellFlags()
		t.isPending.Store(false)
	}()
	return true
}

// attachServed waits for [Conn.Serve], attaches the top directory of a mount, and closes root.
func (c *Conn) attachServed(root *os.File, replaces bool) error {
	defer root.Close()
	select {
	case <-c.begun:
	case <-c.stopped:
		return unix.ENOTCONN
	}
	mnt := int(root.Fd())
	if clone, err := c.cloneTop(root); err == nil {
		defer unix.Close(clone)
		mnt = clone
		c.top.hidesRoot.Store(true)
	}
	if _, err := c.InvalInode(fuse.FUSE_ROOT_ID, -1, 0); err != nil { // the answers to the probe go
		return err
	}
	c.top.isProbing.Store(false)
	if replaces {
		return mountpoint.MoveInPlace(mnt, c.real)
	}
	return mountpoint.MoveAbove(mnt, c.real)
}

var errCachedACL = errors.New("the kernel caches the ACL of the root")

// cloneTop returns a mount of [TopNode], if that saves requests.
func (c *Conn) cloneTop(root *os.File) (int, error) {
	c.top.owner.Store(uint32(os.Geteuid() + 1)) // the kernel reads no ACL for the owner
	if err := walkInChild(root, "./././"); err != nil {
		return -1, err
	}
	if c.top.aclReads.Load() < 2 {
		return -1, errCachedACL
	}
	c.top.owner.Store(uint32(os.Geteuid()))
	if _, err := c.InvalInode(fuse.FUSE_ROOT_ID, -1, 0); err != nil {
		return -1, err
	}
	if err := walkInChild(root, TopName); err != nil {
		return -1, err
	}
	// The kernel has cached all that this needs.
	return unix.OpenTree(int(root.Fd()), TopName, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
}

// walkInChild lets another process follow a path. If this one were killed while it waits for its
// own reply, it could never exit, and no directory would lead to the mount to end it.
func walkInChild(dir *os.File, path string) error {
	child := &exec.Cmd{
		Path: "/bin/sh", Args: []string{"scoutfs-probe", "-c", "test -e /proc/self/fd/3/" + path}, Env: []string{},
		Dir: "/", ExtraFiles: []*os.File{dir},
	}
	if err := process.Start(child); err != nil {
		return err
	}
	return child.Wait()
}

// answerEarly answers the requests of the probe, and delays those of other programs until the mount
// is attached. It returns the length of the reply, or 0 if the handler has to answer.
func (c *Conn) answerEarly(in, out [][]byte, unique uint64) int {
	switch opcode := binary.LittleEndian.Uint32(in[0][4:]); {
	case opcode == opSyncfs || opcode == opDestroy: // a mount that cannot be attached sends them
		return 0
	case c.top.isProbing.Load():
		return c.top.answerProbe(opcode, binary.LittleEndian.Uint64(in[0][16:]), out, unique)
	}
	<-c.top.settled
	return 0
}

// answerProbe shows an empty directory, so that the probe waits for nothing.
func (t *top) answerProbe(opcode uint32, node uint64, out [][]byte, unique uint64) int {
	const valid = 3600 // seconds
	dir := fuse.Attr{Ino: fuse.FUSE_ROOT_ID, Mode: unix.S_IFDIR | 0o755, Nlink: 1, Uid: t.owner.Load()}
	header, n := fuse.OutHeader{Unique: unique}, 0
	switch opcode {
	case opGetAttr:
		reply := fuse.AttrOut{Attr: dir}
		if node == fuse.FUSE_ROOT_ID {
			reply.AttrValid = valid
		}
		n, _ = binary.Encode(out[1], binary.LittleEndian, reply)
	case opLookup:
		n, _ = binary.Encode(out[1], binary.LittleEndian, fuse.EntryOut{NodeId: TopNode, EntryValid: valid, Attr: dir})
	case opGetXattr:
		t.aclReads.Add(1)
		header.Status = -int32(unix.ENODATA)
	default:
		return 0
	}
	header.Length = uint32(outHeaderSize + n)
	_, _ = binary.Encode(out[0], binary.LittleEndian, header)
	return int(header.Length)
}
