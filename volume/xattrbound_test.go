// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/volume"
)

func TestXattrBound(t *testing.T) { synctest.Test(t, testXattrBound) }

func testXattrBound(t *testing.T) {
	w := newWorld(t, 2)
	a, b := w.quietMount(), w.quietMount()
	user := &volume.Caller{Capable: func(*volume.Caller, int) bool { return false }} // uid 0 is not enough
	var ino format.Ino
	set := func(m *mount, c *volume.Caller, i, size int) error {
		return m.v().Setxattr(c, ino, fmt.Sprint("user.", i), make([]byte, size), 0)
	}
	fill := func(what string, size, want int) {
		t.Helper()
		for i := range want {
			ok(t, set(a, user, i, size))
		}
		wantErr(t, what, set(a, user, want, size), syscall.ENOSPC)
		wantErr(t, what+" on another mount", set(b, user, want, size), syscall.ENOSPC)
	}
	searches := func(i, size int) uint64 {
		before := a.Cache.Events().Values()["ItemNext"]
		ok(t, set(a, root, i, size))
		return a.Cache.Events().Values()["ItemNext"] - before
	}

	ino = a.create(t, "tiny", nil).Ino
	first := searches(0, 0)
	fill("empty values", 0, 2048)
	wantErr(t, "a value that grows", set(a, user, 0, 1000), syscall.ENOSPC)
	if n, err := a.v().Getxattr(user, ino, "user.0", nil); n != 0 || err != nil {
		t.Errorf("after a refusal the value has %d bytes: %v", n, err)
	}
	ok(t, a.v().Removexattr(user, ino, "user.1"))
	ok(t, set(b, user, 0, 1000))

	ino = a.create(t, "large", nil).Ino
	fill("the largest values", format.MaxXattrValue, 27)
	for i := range 40 { // as a restore does
		ok(t, set(a, root, i, format.MaxXattrValue))
	}
	if same, further := searches(0, format.MaxXattrValue), searches(40, 0); first != 1 || same != 1 || further != 33 {
		t.Errorf("searches: %d for the first xattr, %d to replace one, %d above the bound", first, same, further)
	}
	wantErr(t, "above the bound", set(b, user, 41, 0), syscall.ENOSPC)
	must[int](t)(b.v().Getxattr(user, ino, "user.39", make([]byte, format.MaxXattrValue)))
	ok(t, set(b, user, 0, format.MaxXattrValue))
	ok(t, set(b, user, 1, 1))
	ok(t, b.v().Removexattr(user, ino, "user.2"))
	acl := rawACL(1, 6, 0, 2, 4, 7, 4, 4, 0, 0x10, 4, 0, 0x20, 0, 0)
	ok(t, b.v().Setxattr(user, ino, "system.posix_acl_access", acl, 0))

	// The usage of a project is an xattr, which the calls of any user may add.
	dir := must[volume.Attr](t)(b.v().Mkdir(root, rootIno, "p", 0o777)).Ino
	ok(t, b.v().AddQuotaRule(root, format.CountingRule(5)))
	_, _, _, err := b.v().CountProject(root, dir, 5, 0, 1)
	ok(t, err)
	ok(t, b.v().Rename(user, rootIno, "large", dir, "large", 0))
	if use, err := b.v().ProjectUsage(root, 5); use.Inodes != 2 || err != nil {
		t.Errorf("the project has %d inodes: %v", use.Inodes, err)
	}
	wantErr(t, "in a project", set(b, user, 41, 0), syscall.ENOSPC)
	b.close()
	a.close()
	w.check()
}
