// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"strings"
	"syscall"
	"testing"

	"scoutfs/volume"
)

// TestRemovedElsewhere uses inodes whose last name another mount removed, which this
// mount's kernel does not know.
func TestRemovedElsewhere(t *testing.T) {
	w := newWorld(t, 2)
	m1, m2 := w.mount(mountOptions{}), w.mount(mountOptions{})
	here, there := m1.v(), m2.v()
	d := must[volume.Attr](t)(here.Mkdir(root, rootIno, "d", 0o755)).Ino
	f := must[volume.Attr](t)(here.Create(root, rootIno, "f", 0o600)).Ino
	must[volume.Attr](t)(here.Create(root, rootIno, "g", 0o600))
	ok(t, there.Rmdir(root, rootIno, "d"))
	ok(t, there.Unlink(root, rootIno, "f"))

	wantErr(t, "list", here.ReadDir(root, d, 0, func(*volume.DirEntry) bool { return true }), syscall.ENOENT)
	wantErr(t, "rename into it", here.Rename(root, rootIno, "g", d, "g", 0), syscall.ENOENT)
	_, err := here.Link(root, f, rootIno, "h")
	wantErr(t, "link", err, syscall.ENOENT)
	must[volume.Attr](t)(here.Getattr(root, f)) // the kernel may discard the answer
	_, err = here.Link(root, f, rootIno, "h")
	wantErr(t, "link after stat", err, syscall.ENOENT)
	next := w.mount(mountOptions{vol: func(o *volume.Options) { o.Inherit = here.State() }})
	_, err = next.v().Link(root, f, rootIno, "h")
	wantErr(t, "link after an upgrade", err, syscall.ENOENT)
	next.close()
	_, err = here.Lookup(root, d, strings.Repeat("x", 256))
	wantErr(t, "look a long name up", err, syscall.ENOENT)

	tmp := must[volume.Attr](t)(here.Tmpfile(root, rootIno, 0o600)).Ino
	must[volume.Attr](t)(here.Getattr(root, tmp))
	must[volume.Attr](t)(here.Link(root, tmp, rootIno, "tmp"))
	m1.close()
	m2.close()
	w.check()
}

// TestPrivilegesGo takes set-user-id and set-group-id away as chown(2) and write(2) have it.
func TestPrivilegesGo(t *testing.T) {
	v := one(t).v()
	member := &volume.Caller{UID: 5, GID: 5, Member: func(_ *volume.Caller, gid uint32) bool { return gid == 7 }}
	for _, tc := range []struct {
		what       string
		c          *volume.Caller
		set        uint32
		mode, want uint32
	}{
		{"chown", root, volume.SetUID, 0o6755, 0o755},
		{"chown, the group may not execute", root, volume.SetUID, 0o6745, 0o2745},
		{"chgrp", root, volume.SetGID, 0o4755, 0o755},
		{"write by a stranger", &volume.Caller{UID: 5, GID: 5}, volume.SetKillPriv, 0o6745, 0o745},
		{"write by a member of the group", member, volume.SetKillPriv, 0o6745, 0o2745},
	} {
		f := must[volume.Attr](t)(v.Create(root, rootIno, "f", tc.mode)).Ino
		must[volume.Attr](t)(v.Setattr(root, f, &volume.SetAttr{
			Valid: volume.SetGID | volume.SetMode, GID: 7, Mode: tc.mode,
		}))
		a := must[volume.Attr](t)(v.Setattr(tc.c, f, &volume.SetAttr{Valid: tc.set, GID: 7}))
		if a.Mode&0o7777 != tc.want {
			t.Errorf("%s: mode %o becomes %o, want %o", tc.what, tc.mode, a.Mode&0o7777, tc.want)
		}
		ok(t, v.Unlink(root, rootIno, "f"))
	}
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o6755)).Ino
	if _, a, err := v.Write(member, f, 0, []byte("x"), volume.WriteKillPriv); err != nil || a.Mode&0o7777 != 0o755 {
		t.Errorf("write: mode %o %v", a.Mode, err)
	}
	d := must[volume.Attr](t)(v.Mkdir(root, rootIno, "d", 0o2755)).Ino
	if a := must[volume.Attr](t)(v.Setattr(root, d,
		&volume.SetAttr{Valid: volume.SetUID, UID: 3})); a.Mode&0o7777 != 0o2755 {
		t.Errorf("a directory lost set-group-id: %o", a.Mode)
	}
}

// A change of a file's data takes its capabilities away; pages that the kernel writes back do
// not, since they may have been changed before.
func TestCapabilitiesGo(t *testing.T) {
	v := one(t).v()
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o755)).Ino
	for what, change := range map[string]func() error{
		"write":     func() error { _, _, err := v.Write(root, f, 0, []byte("x"), 0); return err },
		"truncate":  func() error { _, err := v.Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize}); return err },
		"fallocate": func() error { return v.Fallocate(root, f, 0, 0, 10) },
	} {
		ok(t, v.Setxattr(root, f, "security.capability", []byte("any"), 0))
		_, _, err := v.Write(&volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}, f, 0, []byte("x"), 0)
		ok(t, err)
		must[int](t)(v.Getxattr(root, f, "security.capability", nil))
		ok(t, change())
		_, err = v.Getxattr(root, f, "security.capability", nil)
		wantErr(t, what, err, syscall.ENODATA)
	}
}

// The kernel may think that a file is longer than another mount has made it, and write back pages
// that reach over its end, or lie behind it.
func TestPagesDoNotGrowFiles(t *testing.T) {
	v := one(t).v()
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o600)).Ino
	must[volume.Attr](t)(v.Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize, Size: 5000}))
	page := bytes.Repeat([]byte("x"), 2*4096)
	for _, off := range []int64{4096, 8192} {
		writeback := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}
		if n, a, err := v.Write(writeback, f, off, page, 0); n != len(page) ||
			a.Size != 5000 || err != nil {
			t.Errorf("page at %d: %d bytes written, size %d, %v", off, n, a.Size, err)
		}
	}
	must[volume.Attr](t)(v.Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize, Size: 12288}))
	got := make([]byte, 8192)
	must[int](t)(v.Read(root, f, 4096, got))
	if n := bytes.Count(got, []byte("x")); n != 904 || got[903] != 'x' {
		t.Errorf("%d bytes were written, want the 904 up to the end", n)
	}
}

// Removing an ACL that is not there changes nothing.
func TestRemoveNoACL(t *testing.T) {
	v := one(t).v()
	f := must[volume.Attr](t)(v.Create(root, rootIno, "f", 0o600))
	for _, name := range []string{"system.posix_acl_access", "system.posix_acl_default"} {
		ok(t, v.Removexattr(root, f.Ino, name))
	}
	// One that says no more than the mode is not stored.
	ok(t, v.Setxattr(root, f.Ino, "system.posix_acl_access", rawACL(0x01, 6, noID, 0x04, 0, noID, 0x20, 0, noID), 0))
	if a := must[volume.Attr](t)(v.Getattr(root, f.Ino)); a.Ctime != f.Ctime || a.Version != f.Version {
		t.Errorf("ctime %v, version %d became %v, %d", f.Ctime, f.Version, a.Ctime, a.Version)
	}
}
