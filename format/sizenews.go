// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import "time"

// This file encodes the request by which a mount tells the others that it has made a file
// longer. It is a form of OPEN_INO_MAP, so that servers and mounts without it answer with zeros.
// See doc/reference/protocol.md#new-sizes.

// SizeNewsWait is how long the server waits for the answer of a mount. The sender waits longer.
const SizeNewsWait = 2 * time.Second

// The highest byte of the group; the other bytes are the inode number.
const (
	sizeToAll      = 0xfd
	sizeToWatchers = 0xfc
)

// sizeMark is set in the request number, which carries the size. A server that does not know the
// request replaces that number by one of its own, which never has this bit.
const sizeMark = 1 << 63

// MaxSizeNewsIno is the greatest inode number that a request can carry.
const MaxSizeNewsIno = 1<<56 - 1

// SizeNews says that a file has become longer.
type SizeNews struct {
	Ino  Ino
	Size uint64
	// Again says that the sender has had the write lock since an earlier request for the same group
	// was answered. Only the mounts that used inodes of the group then need to be told.
	Again bool
}

// Args encodes n.
func (n SizeNews) Args() NetOpenInoMapArgs {
	to := uint64(sizeToAll)
	if n.Again {
		to = sizeToWatchers
	}
	return NetOpenInoMapArgs{Group: to<<56 | uint64(n.Ino), ReqID: sizeMark | n.Size}
}

// ParseSizeNews decodes a request. ok is false for other requests, and if a server has dropped the
// size.
func ParseSizeNews(a NetOpenInoMapArgs) (n SizeNews, ok bool) {
	to := a.Group >> 56
	if to != sizeToAll && to != sizeToWatchers || a.ReqID&sizeMark == 0 {
		return n, false
	}
	return SizeNews{Ino: Ino(a.Group & MaxSizeNewsIno), Size: a.ReqID &^ sizeMark, Again: to == sizeToWatchers}, true
}
