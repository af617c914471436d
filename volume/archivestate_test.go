// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/volume"
)

const stateName, stateXattr = ".scoutfs-archive", "trusted.archive.id"

// TestArchiveStateStays tries each way in which the state directory could lose its name, on the
// mount that made it and on another one.
func TestArchiveStateStays(t *testing.T) { synctest.Test(t, testArchiveStateStays) }

func testArchiveStateStays(t *testing.T) {
	w := newWorld(t, 2)
	m1, m2 := w.mount(mountOptions{}), w.mount(mountOptions{})
	state := must[volume.Attr](t)(m1.v().Mkdir(root, rootIno, stateName, 0o700)).Ino
	dir := must[volume.Attr](t)(m1.v().Mkdir(root, rootIno, "dir", 0o700)).Ino
	must[volume.Attr](t)(m1.v().Mkdir(root, dir, "sub", 0o700))
	ok(t, m1.v().Setxattr(root, state, stateXattr, []byte("1"), 0))
	refused := func() {
		t.Helper()
		for _, v := range []*volume.Volume{m1.v(), m2.v()} {
			for what, err := range map[string]error{
				"rmdir":         v.Rmdir(root, rootIno, stateName),
				"rename":        v.Rename(root, rootIno, stateName, rootIno, "old", 0),
				"move":          v.Rename(root, rootIno, stateName, dir, stateName, volume.RenameNoreplace),
				"whiteout":      v.Rename(root, rootIno, stateName, rootIno, "old", volume.RenameWhiteout),
				"rename over":   v.Rename(root, dir, "sub", rootIno, stateName, 0),
				"exchange from": v.Rename(root, rootIno, stateName, dir, "sub", volume.RenameExchange),
				"exchange to":   v.Rename(root, rootIno, "dir", rootIno, stateName, volume.RenameExchange),
			} {
				wantErr(t, what, err, syscall.EPERM)
			}
		}
	}
	refused()
	must[volume.Attr](t)(m1.v().Create(root, state, "policy.toml", 0o600))
	refused()
	ok(t, m2.v().Rename(root, state, "policy.toml", state, "other", 0))
	ok(t, m2.v().Unlink(root, state, "other"))
	ok(t, m1.v().Removexattr(root, state, stateXattr))
	ok(t, m2.v().Rmdir(root, rootIno, stateName))
	m1.close()
	m2.close()
	w.check()
}

// TestOnlyArchiveStateStays renames inodes that lack one property of the state directory.
func TestOnlyArchiveStateStays(t *testing.T) {
	v := one(t).v()
	dir := must[volume.Attr](t)(v.Mkdir(root, rootIno, "dir", 0o700)).Ino
	for _, c := range []struct {
		what        string
		make        func(*volume.Caller, format.Ino, string, uint32) (volume.Attr, error)
		dir         format.Ino
		name, xattr string
		uid         uint32
	}{
		{"a file", v.Create, rootIno, stateName, stateXattr, 0},
		{"not in the root", v.Mkdir, dir, stateName, stateXattr, 0},
		{"another name", v.Mkdir, rootIno, stateName + "2", stateXattr, 0},
		{"another xattr", v.Mkdir, rootIno, stateName, "trusted.archive.policy", 0},
		{"of a user", v.Mkdir, rootIno, stateName, stateXattr, 1000},
	} {
		a := must[volume.Attr](t)(c.make(&volume.Caller{UID: c.uid}, c.dir, c.name, 0o700))
		ok(t, v.Setxattr(root, a.Ino, c.xattr, []byte("1"), 0))
		if err := v.Rename(root, c.dir, c.name, dir, c.what, 0); err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}
	}
}
