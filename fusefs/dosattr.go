// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"syscall"

	"scoutfs/base/dosattr"
	"scoutfs/format"
	"scoutfs/volume"
)

// maxDOSAttributes is several times the longest value that Samba writes.
const maxDOSAttributes = 256

// getDOSAttributes reads the xattr from which Samba takes the attributes of a file. OFFLINE is
// among them if the file has offline data.
func (f *FS) getDOSAttributes(c *volume.Caller, ino format.Ino, dest []byte) (int, error) {
	a, err := f.vol.Getattr(c, ino)
	if err != nil {
		return 0, err
	}
	isOffline := a.OfflineBlocks > 0
	var stored [maxDOSAttributes]byte
	var value []byte
	switch n, err := f.vol.Getxattr(c, ino, dosattr.Name, stored[:]); {
	case err == nil:
		value = dosattr.WithOffline(stored[:n], isOffline)
	case err == syscall.ENODATA && isOffline:
		value = []byte(dosattr.OnlyOffline)
	case err == syscall.ERANGE:
		return f.vol.Getxattr(c, ino, dosattr.Name, dest)
	default:
		return 0, err
	}
	if len(dest) > 0 && copy(dest, value) < len(value) {
		return 0, syscall.ERANGE
	}
	return len(value), nil
}
