// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/fusefs/fuseconn"
)

var _ fuseconn.Transferrer = handler{}

// StartRead implements [fuseconn.Transferrer] for reads that fill no pages.
func (h handler) StartRead(in *fuse.ReadIn, buf []byte) fuseconn.Transfer {
	if in.ReadFlags&fuse.READ_LOCKOWNER == 0 {
		return nil
	}
	c := h.fs.caller(&in.InHeader, nil)
	c.Atime = h.fs.atimeRule(in.Flags, false)
	return h.StartDirect(c, Ino(in.NodeId), int64(in.Offset), buf, false)
}

// StartWrite implements [fuseconn.Transferrer] for O_DIRECT writes that neither append nor commit.
func (h handler) StartWrite(in *fuse.WriteIn, data []byte) fuseconn.Transfer {
	if in.Flags&(syscall.O_DIRECT|syscall.O_APPEND|syscall.O_DSYNC) != syscall.O_DIRECT ||
		in.WriteFlags&fuse.WRITE_CACHE != 0 || !bypass(uint32(in.Fh)) {
		return nil
	}
	return h.StartDirect(h.fs.caller(&in.InHeader, nil), Ino(in.NodeId), int64(in.Offset), data, true)
}
