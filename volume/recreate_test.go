// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/volume"
)

func withXattrs(names ...string) func(uint64) iter.Seq2[string, []byte] {
	return func(dataSeq uint64) iter.Seq2[string, []byte] {
		all := map[string][]byte{}
		for _, name := range names {
			all[name] = fmt.Append(nil, dataSeq)
		}
		return maps.All(all)
	}
}

func offlineItem() *format.Inode {
	return &format.Inode{
		Mode: syscall.S_IFREG | 0o4751, UID: 1, GID: 2, Proj: 3, Size: 5000, DataVersion: 9, OfflineBlocks: 1,
		Atime: format.Timespec{Sec: 4}, Mtime: format.Timespec{Sec: 5}, Crtime: format.Timespec{Sec: 6, Nsec: 7},
	}
}

func TestRecreate(t *testing.T) {
	for _, vers := range []uint64{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, vers)
			m, other := w.quietMount(), w.quietMount()
			v, want, commits := m.v(), offlineItem(), m.Engine.Metrics().Commits
			ino := must[format.Ino](t)(v.Recreate(root, format.RootIno, "f", want, math.MaxUint64,
				withXattrs(hiddenName, "scoutfs.srch.a")))
			if n := m.Engine.Metrics().Commits - commits; n != 0 {
				t.Errorf("%d commits", n)
			}
			got, buf := must[volume.Attr](t)(other.v().Getattr(root, ino)), make([]byte, 20)
			want.OfflineBlocks, want.Nlink, want.NextXattrID, want.Proj = 2, 1, 2, want.Proj*(vers-1)
			want.Ctime, want.MetaSeq, want.DataSeq = got.Ctime, got.MetaSeq, got.MetaSeq
			want.NextReaddirPos = format.FirstReaddirPos
			n := must[int](t)(other.v().Getxattr(root, ino, hiddenName, buf))
			if got.Inode != *want || string(buf[:n]) != fmt.Sprint(got.DataSeq) {
				t.Errorf("got %+v with %q, want %+v", got.Inode, buf[:n], *want)
			}
			other.close()
			m.close()
			w.check()
		})
	}
}

// TestRefusedRecreateLeavesNothing relies on the checker to find items without an inode.
func TestRefusedRecreateLeavesNothing(t *testing.T) {
	m := one(t)
	v := m.v()
	m.create(t, "taken", nil)
	try := func(c *volume.Caller, name string, in *format.Inode, maxIno format.Ino, xattrs ...string) error {
		_, err := v.Recreate(c, format.RootIno, name, in, maxIno, withXattrs(xattrs...))
		return err
	}
	const anyIno = math.MaxUint64
	wantErr(t, "a user", try(&volume.Caller{UID: 5}, "f", offlineItem(), anyIno), syscall.EPERM)
	wantErr(t, "a taken name", try(root, "taken", offlineItem(), anyIno), syscall.EEXIST)
	wantErr(t, "a path", try(root, "a/b", offlineItem(), anyIno), syscall.EINVAL)
	wantErr(t, "a high number", try(root, "f", offlineItem(), format.RootIno), syscall.ERANGE)
	for i, edit := range []func(*format.Inode){
		func(in *format.Inode) { in.Mode = syscall.S_IFDIR },
		func(in *format.Inode) { *in = format.Inode{Mode: syscall.S_IFLNK} },
		func(in *format.Inode) { in.DataVersion = 0 },
		func(in *format.Inode) { in.Size = 0 },
		func(in *format.Inode) { in.Size = 1 << 63 },
		func(in *format.Inode) { in.Mtime.Nsec = 1e9 },
		func(in *format.Inode) { in.UID = math.MaxUint32 },
	} {
		in := offlineItem()
		edit(in)
		wantErr(t, fmt.Sprint("item ", i), try(root, "f", in, anyIno), syscall.EINVAL)
	}
	var many []string
	for i := range 65 {
		many = append(many, fmt.Sprint("scoutfs.srch.", i))
	}
	for _, xattrs := range [][]string{
		many, {"scoutfs.totl.1.2.3"}, {"security.capability"}, {"system.posix_acl_access"}, {"scoutfs.hide.block"},
	} {
		wantErr(t, xattrs[0], try(root, "f", offlineItem(), anyIno, xattrs...), syscall.EOPNOTSUPP)
	}
	_, err := v.Lookup(root, format.RootIno, "f")
	wantErr(t, "lookup", err, syscall.ENOENT)
}

// TestRecreateWithACL stores an ACL only where setxattr would leave it and the mode as they are.
func TestRecreateWithACL(t *testing.T) {
	const name, noID = "system.posix_acl_access", "\xff\xff\xff\xff"
	const acl = "\x02\x00\x00\x00\x01\x00\x07\x00" + noID + "\x04\x00\x04\x00" + noID +
		"\x10\x00\x05\x00" + noID + "\x20\x00\x01\x00" + noID // u::rwx,g::r--,m::r-x,o::--x
	v := one(t).v()
	try := func(name string, mode uint32) (format.Ino, error) {
		w := format.WholeInode{Dir: format.RootIno, Name: "f", Item: format.Inode{Mode: mode}, MaxIno: math.MaxUint64}
		w.AddXattr(name, []byte(acl), false)
		w.AddXattr("security.selinux", []byte("label"), false)
		return v.RecreateWhole(root, &w)
	}
	_, err := try(name, syscall.S_IFREG|0o741)
	wantErr(t, "another mode", err, syscall.EOPNOTSUPP)
	_, err = try("system.posix_acl_default", syscall.S_IFREG|0o751)
	wantErr(t, "a default ACL", err, syscall.EOPNOTSUPP)
	ino, buf := must[format.Ino](t)(try(name, syscall.S_IFREG|0o751)), make([]byte, 100)
	if n := must[int](t)(v.Getxattr(root, ino, name, buf)); string(buf[:n]) != acl {
		t.Errorf("the ACL is %q", buf[:n])
	}
}
