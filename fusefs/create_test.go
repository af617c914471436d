// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// onVolume runs a test on a mount without a kernel.
func onVolume(t *testing.T, test func(t *testing.T, f *FS)) {
	synctest.Test(t, func(t *testing.T) {
		must(t, testvolume.New(t, testvolume.Options{}).Mount().Use(func(v *volume.Volume) error {
			test(t, New(v, Options{}))
			return nil
		}))
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// noThread is above all thread ids, so it has no capabilities.
const noThread = 1 << 30

// splitACL lets the owning group read, and group 7 write.
func splitACL() (b []byte) {
	b = binary.LittleEndian.AppendUint32(b, 2)
	for _, e := range [][3]uint32{{1, 6, 0}, {4, 4, 0}, {8, 2, 7}, {0x10, 6, 0}, {0x20, 0, 0}} {
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, e[0]|e[1]<<16), e[2])
	}
	return b
}

// The kernel checks a file that another mount has just made, except after its only repetition.
func TestCreateOfExistingName(t *testing.T) {
	onVolume(t, func(t *testing.T, f *FS) {
		root := new(volume.Caller)
		for _, c := range []struct {
			name        string
			mode, flags uint32
			want        syscall.Errno
			size        uint64
		}{
			{"secret", syscall.S_IFREG | 0o600, syscall.O_RDONLY, syscall.EACCES, 4},
			{"read", syscall.S_IFREG | 0o644, syscall.O_RDONLY, 0, 4},
			{"write", syscall.S_IFREG | 0o644, syscall.O_WRONLY, syscall.EACCES, 4},
			{"read and truncate", syscall.S_IFREG | 0o644, syscall.O_RDONLY | syscall.O_TRUNC, syscall.EACCES, 4},
			{"truncate", syscall.S_IFREG | 0o4666, syscall.O_RDWR | syscall.O_TRUNC, 0, 0},
			{"fifo", syscall.S_IFIFO | 0o666, syscall.O_RDWR, syscall.ESTALE, 0},
		} {
			a, err := f.vol.Mknod(root, format.RootIno, c.name, c.mode, 0)
			must(t, err)
			if c.mode&syscall.S_IFREG != 0 {
				_, err = f.vol.Setattr(root, a.Ino, &volume.SetAttr{Valid: volume.SetSize, Size: 4})
				must(t, err)
			}
			in := &fuse.CreateIn{Flags: c.flags | syscall.O_CREAT, Mode: 0o666}
			in.NodeId, in.Uid, in.Gid, in.Pid = 1, 1000, 1000, noThread
			create := func() syscall.Errno { return syscall.Errno(f.Create(nil, in, c.name, new(fuse.CreateOut))) }
			first := create()
			open := &fuse.OpenIn{InHeader: in.InHeader}
			open.NodeId = NodeID(a.Ino)
			f.Open(nil, open, new(fuse.OpenOut)) // which ends that call
			second := create()
			f.Lookup(nil, &in.InHeader, c.name, new(fuse.EntryOut)) // the name may go again after this
			got := []syscall.Errno{first, second, create()}
			a, err = f.vol.Getattr(root, a.Ino)
			must(t, err)
			if !slices.Equal(got, []syscall.Errno{syscall.ESTALE, syscall.ESTALE, c.want}) || a.Size != c.size ||
				a.Mode&syscall.S_ISUID != 0 {
				t.Errorf("%s: results %v, size %d, mode %o", c.name, got, a.Size, a.Mode)
			}
		}
		if f.retries.any.Load() {
			t.Errorf("calls are left: %v", f.retries.calls)
		}
	})
}

// The kernel would cache these replies even after an invalidation, which only a new inode escapes.
func TestEntriesOfKnownInodes(t *testing.T) {
	onVolume(t, func(t *testing.T, f *FS) {
		var made, found fuse.CreateOut
		var linked fuse.EntryOut
		in := &fuse.CreateIn{NodeId: 1, Flags: syscall.O_CREAT, Mode: 0o666}
		in.Pid = noThread
		f.Create(nil, in, "f", &made)
		for range 2 { // the first one gets ESTALE
			f.Create(nil, in, "f", &found)
		}
		f.Link(nil, &fuse.LinkIn{InHeader: in.InHeader, Oldnodeid: made.NodeId}, "g", &linked)
		for _, e := range []fuse.EntryOut{found.EntryOut, linked} {
			if made.AttrValid == 0 || e.NodeId != made.NodeId || e.AttrValid != 0 {
				t.Errorf("%v after %v", &e, &made.EntryOut)
			}
		}
	})
}

// One group of an ACL must grant all that an open asks for.
func TestAccessOfSeveralGroups(t *testing.T) {
	onVolume(t, func(t *testing.T, f *FS) {
		root := new(volume.Caller)
		a, err := f.vol.Create(root, format.RootIno, "f", 0o600)
		must(t, err)
		must(t, f.vol.Setxattr(root, a.Ino, "system.posix_acl_access", splitACL(), 0))
		c := &volume.Caller{UID: 1000, Member: func(*volume.Caller, uint32) bool { return true }}
		got := []error{
			f.vol.Access(c, a.Ino, unix.R_OK), f.vol.Access(c, a.Ino, unix.W_OK),
			f.vol.Access(c, a.Ino, unix.R_OK|unix.W_OK),
		}
		if !slices.Equal(got, []error{nil, nil, syscall.EACCES}) {
			t.Errorf("read, write, both: %v", got)
		}
	})
}

func TestProtectedRegular(t *testing.T) {
	for _, c := range []struct {
		dirMode, owner uint32
		from           int // the first level that protects
	}{{0o1777, 5, 1}, {0o1770, 5, 2}, {0o1755, 5, 3}, {0o777, 5, 3}, {0o1777, 0, 3}, {0o1777, 1000, 3}} {
		var dir, file volume.Attr
		dir.Mode, file.UID = c.dirMode, c.owner
		for level := range 3 {
			if got := isProtected(1000, &dir, &file, level); got != (level >= c.from) {
				t.Errorf("directory %o, owner %d, level %d: %v", c.dirMode, c.owner, level, got)
			}
		}
	}
}
