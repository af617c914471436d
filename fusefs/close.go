// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A client of SMB takes a closed file for stored, and goes on with the next one after a failover.
// Samba's module commit syncs most files, but it misses those that the server has copied for the
// client, and it ignores errors.

// commitsAtClose reports whether the mount has the options export and dirsync.
func (f *FS) commitsAtClose() bool { return f.vol.IsExport() && f.mountFlags()&unix.MS_DIRSYNC != 0 }

// commitAtClose makes a close an fdatasync on such a mount. A signal does not interrupt it, since
// no program can repeat a close. The NFS server gets errors from its own syncs.
func (f *FS) commitAtClose(in *fuse.FlushIn) error {
	if !writable(uint32(in.Fh)) || !f.commitsAtClose() {
		return nil
	}
	c := f.caller(&in.InHeader, nil)
	if f.repeats(&c) {
		return nil
	}
	return f.vol.Fdatasync(&c, Ino(in.NodeId))
}
