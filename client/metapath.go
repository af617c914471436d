// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// MetaPath returns the path by which the daemon has opened the metadata device. The original
// answers ENOTTY.
func (f File) MetaPath() (string, error) {
	buf := make([]byte, unix.PathMax)
	n, err := f.ioctl(format.IocMetaPath, buf)
	return string(buf[:n]), err
}

// Root returns the open root directory, for the ioctls on the whole volume. It stays the mount's.
func (m *Mount) Root() File { return m.root }
