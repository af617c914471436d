// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/host/procfs"
)

// node is an inode of a tree.
type node struct {
	fs.Inode
	*server
	// known is nil for the root of a tree, which each call looks up anew to follow a take-over.
	known atomic.Pointer[File]
	at    time.Time // the time of the tree
}

var _ interface {
	fs.NodeGetattrer
	fs.NodeAccesser
	fs.NodeLookuper
	fs.NodeOpendirHandler
	fs.NodeOpener
	fs.NodeReadlinker
	fs.NodeGetxattrer
	fs.NodeListxattrer
} = (*node)(nil)

func (n *node) file(ctx context.Context) (*File, syscall.Errno) {
	if f := n.known.Load(); f != nil {
		return f, 0
	}
	return await(ctx, n.server, &n.Inode, func() (*File, error) { return n.server.Root(n.at) })
}

func attrOf(f *File) fuse.Attr {
	a := fuse.Attr{
		Mode: f.Mode, Size: uint64(f.Size), Blocks: (uint64(f.DataBytes()) + 511) / 512, Blksize: 128 << 10,
		Owner: fuse.Owner{Uid: f.UID, Gid: f.GID}, Rdev: uint32(f.Rdev),
		Nlink: uint32(max(f.Names, 1)), // for a directory, 1 says that its subdirectories are not counted
		Atime: uint64(f.Atime[0]), Atimensec: uint32(f.Atime[1]),
		Mtime: uint64(f.Mtime[0]), Mtimensec: uint32(f.Mtime[1]),
	}
	a.Ctime, a.Ctimensec = a.Mtime, a.Mtimensec // the archive has no ctime
	if f.Type() == unix.S_IFLNK {
		a.Size = uint64(len(f.Target))
	}
	return a
}

func (n *node) Getattr(ctx context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	f, errno := n.file(ctx)
	if errno == 0 {
		out.Attr = attrOf(f)
		out.SetTimeout(Freshness)
	}
	return errno
}

// Access is called only if Linux checks no rights, for the owner of the mount.
func (n *node) Access(context.Context, uint32) syscall.Errno { return 0 }

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	f, errno := n.file(ctx)
	if dir := f; errno == 0 {
		f, errno = await(ctx, n.server, &n.Inode, func() (*File, error) { return n.server.Lookup(dir, name) })
	}
	if errno != 0 {
		return nil, errno
	}
	return n.child(ctx, f, out), 0
}

func (n *node) child(ctx context.Context, f *File, out *fuse.EntryOut) *fs.Inode {
	out.Attr = attrOf(f)
	out.SetAttrTimeout(Freshness)
	child := n.GetChild(f.Name.Base)
	if child == nil || child.StableAttr().Ino != f.ID {
		child = n.NewInode(ctx, &node{server: n.server, at: n.at}, fs.StableAttr{Mode: f.Type(), Ino: f.ID})
	}
	known := &child.Operations().(*node).known
	known.Store(f.Replacing(known.Load())) // the last state may have new attributes
	return child
}

func (n *node) Readlink(context.Context) ([]byte, syscall.Errno) {
	return []byte(n.known.Load().Target), 0
}

// xattrs leaves out those that a volume would not show to the caller.
func (n *node) xattrs(ctx context.Context) (list []container.Xattr, _ syscall.Errno) {
	f, errno := n.file(ctx)
	if errno != 0 {
		return nil, errno
	}
	caller, _ := fuse.FromContext(ctx)
	return slices.DeleteFunc(slices.Clone(f.Xattrs), func(x container.Xattr) bool {
		name := string(x.Name)
		return strings.HasPrefix(name, "scoutfs.") && strings.Contains(name, ".hide.") ||
			strings.HasPrefix(name, "trusted.") && !isAdministrator(caller)
	}), 0
}

// isAdministrator goes by the user for a caller outside of this PID namespace.
func isAdministrator(caller *fuse.Caller) bool {
	if caller.Pid == 0 {
		return caller.Uid == 0
	}
	return procfs.Capabilities(int32(caller.Pid))>>unix.CAP_SYS_ADMIN&1 != 0
}

func deliver(dest, value []byte) (uint32, syscall.Errno) {
	if copy(dest, value) < len(value) {
		return uint32(len(value)), syscall.ERANGE
	}
	return uint32(len(value)), 0
}

func (n *node) Getxattr(ctx context.Context, name string, dest []byte) (uint32, syscall.Errno) {
	list, errno := n.xattrs(ctx)
	for _, x := range list {
		if string(x.Name) == name {
			return deliver(dest, x.Value)
		}
	}
	return 0, cmp.Or(errno, syscall.ENODATA)
}

func (n *node) Listxattr(ctx context.Context, dest []byte) (uint32, syscall.Errno) {
	list, errno := n.xattrs(ctx)
	if errno != 0 {
		return 0, errno
	}
	var names []byte
	for _, x := range list {
		names = append(append(names, x.Name...), 0)
	}
	return deliver(dest, names)
}
