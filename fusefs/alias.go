// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
)

// A handle of the top directory that another mount has made can lead to the hidden root. That node
// is an alias: it shows the same directory, but the kernel takes it for another one. The kernel has
// one place for each directory, so the directories below an alias are aliases too. They hold no
// references, and the kernel caches nothing of them. It would not notice a change through an alias
// in its other copy, so such a change fails. See doc/reference/semantics.md#file-handles.

// aliasBit marks the node id of an alias. It stands for the highest bit of an inode number.
const aliasBit = 1 << 31

const errStale = fuse.Status(syscall.ESTALE)

// readOpcodes has a bit for each request that an alias serves: LOOKUP, FORGET, GETATTR, STATFS,
// GETXATTR, LISTXATTR, OPENDIR, READDIR, RELEASEDIR, FSYNCDIR, NOTIFY_REPLY, READDIRPLUS, SYNCFS
// and STATX.
const readOpcodes uint64 = 1<<1 | 1<<2 | 1<<3 | 1<<17 | 1<<22 | 1<<23 | 1<<27 | 1<<28 | 1<<29 | 1<<30 | 1<<41 |
	1<<44 | 1<<50 | 1<<52

func (f *FS) isAlias(node uint64) bool { return node != f.nodeID(Ino(node)) }

// refuseAlias answers a request that an alias does not serve, and returns the length of the reply.
// It returns 0 for other requests.
func (f *FS) refuseAlias(in, out [][]byte) int {
	le := binary.LittleEndian
	if len(in) == 0 || len(in[0]) < inHeaderSize || !f.isAlias(le.Uint64(in[0][nodeOff:])) ||
		readOpcodes>>le.Uint32(in[0][opcodeOff:])&1 != 0 {
		return 0
	}
	const uniqueOff = 8
	n, _ := binary.Encode(out[0], le, fuse.OutHeader{
		Length: outHeaderSize, Status: -int32(errStale), Unique: le.Uint64(in[0][uniqueOff:]),
	})
	return n
}

// lookupInAlias is [FS.Lookup] for an alias. The kernel may not keep the name.
func (f *FS) lookupInAlias(cancel <-chan struct{}, h *fuse.InHeader, n string, out *fuse.EntryOut) fuse.Status {
	if f.kernel.TopNode() != fuseconn.TopNode { // the handle comes from a mount that hides its root
		return errStale
	}
	// Any other answer for this name would make the kernel unmount all that is below the top.
	isTop := h.NodeId == fuse.FUSE_ROOT_ID && n == fuseconn.TopName
	if isTop {
		n = "."
	}
	c, asker := f.caller(h, cancel), f.ask(h)
	a, err := f.vol.Lookup(&c, Ino(h.NodeId), n)
	switch {
	case err != nil && isTop:
		return fuse.EINTR
	case err != nil:
		return f.errno(err)
	case isTop || !isDirectory(&a) && n != ".":
		f.fillEntry(&a, out)
		f.tellEntry(asker, out)
		return fuse.OK
	}
	f.forget(a.Ino, 1)
	if !isDirectory(&a) {
		return errStale
	}
	f.fillAttr(&a, &out.Attr)
	out.NodeId = NodeID(a.Ino)
	if a.Ino != format.RootIno {
		out.NodeId |= aliasBit
	}
	return fuse.OK
}
