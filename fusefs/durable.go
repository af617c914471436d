// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
)

// Linux sends no FSYNC after a change of names or attributes, even where it promises that the
// change is durable: on a mount with the option sync or dirsync, and to a client of the NFS server.
// So the daemon makes such a change durable before its reply. Writes need nothing, since Linux
// passes the promise on in their flags, or with an FSYNC.

// change is what a request alters.
type change int

const (
	noChange change = iota
	changeOfNames
	changeOfInode
	changeOfSize // it keeps the inode's cluster lock until the reply
)

// Opcodes of FUSE.
const (
	opSetattr     = 4
	opSymlink     = 6
	opMknod       = 8
	opMkdir       = 9
	opUnlink      = 10
	opRmdir       = 11
	opRename      = 12
	opLink        = 13
	opSetxattr    = 21
	opRemovexattr = 24
	opFsyncDir    = 30
	opCreate      = 35
	opDestroy     = 38
	opFallocate   = 43
	opRename2     = 45
	opSyncfs      = 50
)

// Offsets and sizes in a request and in a reply.
const (
	opcodeOff     = 4
	nodeOff       = 16
	threadOff     = 32
	inHeaderSize  = 40
	validOff      = inHeaderSize // the attributes that a SETATTR sets
	fsyncFlagsOff = inHeaderSize + 8
	fsyncInSize   = 16

	errorOff      = 4
	outHeaderSize = 16
)

func changeOf(request []byte) change {
	le := binary.LittleEndian
	switch le.Uint32(request[opcodeOff:]) {
	case opSymlink, opMknod, opMkdir, opUnlink, opRmdir, opRename, opRename2, opLink, opCreate:
		return changeOfNames
	case opSetxattr, opRemovexattr, opFallocate:
		return changeOfInode
	case opSetattr:
		if len(request) >= validOff+4 && le.Uint32(request[validOff:])&fuse.FATTR_SIZE == 0 {
			return changeOfInode
		}
		return changeOfSize
	}
	return noChange
}

// isPromised reports whether a change of an inode by a thread must be durable before its reply.
func (f *FS) isPromised(c change, ino format.Ino, thread int32) bool {
	if c == noChange {
		return false
	}
	flags := f.mountFlags()
	if flags&unix.MS_SYNCHRONOUS != 0 || flags&unix.MS_DIRSYNC != 0 && c == changeOfNames {
		return true
	}
	if f.isFileServer(thread) {
		closeFollows := c != changeOfNames && f.hearsOfCloses() && f.vol.IsWritable(ino)
		return !closeFollows
	}
	return !f.opts.NoNFSSync && f.mayBeNFS(thread)
}

// handleDurably passes a request to next, and makes its change durable if that is promised.
func (f *FS) handleDurably(next fuseconn.Handler, in, out [][]byte) (int, fuse.Status) {
	le := binary.LittleEndian
	if len(in) == 0 || len(in[0]) < inHeaderSize {
		return next.HandleRequest(in, out)
	}
	// The reply may overwrite the request.
	c := changeOf(in[0])
	isPromised := f.isPromised(c, Ino(le.Uint64(in[0][nodeOff:])), int32(le.Uint32(in[0][threadOff:])))
	n, status := next.HandleRequest(in, out)
	if !isPromised || !status.Ok() || n < outHeaderSize || le.Uint32(out[0][errorOff:]) != 0 {
		return n, status
	}
	persist := f.vol.Persist
	if c == changeOfSize {
		persist = f.vol.PersistNow
	}
	// That fails only if the mount has ended, so the inode or handle of the reply is no loss.
	if failure := f.errno(persist()); !failure.Ok() {
		le.PutUint32(out[0], outHeaderSize)
		le.PutUint32(out[0][errorOff:], uint32(-failure))
		return outHeaderSize, status
	}
	return n, status
}
