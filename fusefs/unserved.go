// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"math"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/host/procfs"
	"scoutfs/volume"
)

// stateXattr exists for the files of a volume with an archive. See
// doc/reference/interfaces.md#computed-xattrs.
const stateXattr = "user.scoutfs.state"

// failUnserved fails a read of offline data with ENODATA if no agent can run on this mount. Without
// our archive the read goes on waiting, since other software may stage through another mount.
func (f *FS) failUnserved(cancel <-chan struct{}, ino format.Ino, wait *volume.Deferred) {
	if wait.IsBrief() || wait.IsForHealing() || f.kernel == nil || f.opts.Getxattr == nil ||
		f.kernel.MountFlags()&unix.MS_RDONLY == 0 || !procfs.IsReadOnly(f.kernel.Device()) {
		return
	}
	root := &volume.Caller{Cancel: cancel}
	if _, err := f.opts.Getxattr(root, ino, stateXattr, nil); err != nil {
		return
	}
	wait.List()
	_, _ = f.vol.FailWaiting(root, ino, 0, math.MaxUint64, format.IocDataWaitRead, unix.ENODATA)
}
