// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"syscall"
	"testing"

	"scoutfs/format"
	"scoutfs/volume"
)

// TestStickySparesWhiteouts: the daemon's own check of a sticky directory leaves the whiteouts of
// an overlay to the kernel, and no other node.
func TestStickySparesWhiteouts(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	dir := must[volume.Attr](t)(m.v().Mkdir(root, rootIno, "tmp", 0o777|syscall.S_ISVTX)).Ino
	stranger := &volume.Caller{Sticky: func(*volume.Caller, format.Ino, uint32, uint32) bool { return false }}
	remove := func(name string, mode, rdev uint32) error {
		m.v().Forget(must[volume.Attr](t)(m.v().Mknod(root, dir, name, mode, rdev)).Ino, 1)
		return m.v().Unlink(stranger, dir, name)
	}
	ok(t, remove("whiteout", syscall.S_IFCHR, 0))
	wantErr(t, "another character device", remove("char", syscall.S_IFCHR, 1), syscall.EPERM)
	wantErr(t, "block device 0", remove("block", syscall.S_IFBLK, 0), syscall.EPERM)
	wantErr(t, "a regular file", remove("file", syscall.S_IFREG, 0), syscall.EPERM)
	m.close()
	w.check()
}
