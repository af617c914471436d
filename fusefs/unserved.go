// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/host/procfs"
	"scoutfs/volume"
)

// stateXattr exists for the files of a volume with an archive. See
// doc/reference/interfaces.md#computed-xattrs.
const stateXattr = "user.scoutfs.state"

// isUnserved is [volume.Caller.Unserved]: no agent can run on a read-only mount. Without our
// archive a read does wait, since other software may stage through another mount.
func (f *FS) isUnserved(c *volume.Caller, ino format.Ino) bool {
	if f.opts.Getxattr == nil || !f.isReadOnly() {
		return false
	}
	_, err := f.opts.Getxattr(&volume.Caller{Cancel: c.Cancel}, ino, stateXattr, nil)
	return err == nil
}

// isReadOnly reports whether the file system is read-only as a whole. The flags follow a remount
// late, and only spare a writable mount the look at the mount table.
func (f *FS) isReadOnly() bool {
	return f.mountFlags()&unix.MS_RDONLY != 0 && procfs.IsReadOnly(f.kernel.Device())
}
