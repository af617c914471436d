// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// hiddenChange is a call after which the kernel takes the attributes of an older reply. It works in
// a directory with listed/dir/{old,sub}, listed/link, and listed/file, whose other name is alias.
type hiddenChange struct {
	name, changed string
	call          func(top string) error
}

var hiddenChanges = []hiddenChange{
	{"create", "dir", func(top string) error { return os.WriteFile(top+"listed/dir/new", nil, 0o644) }},
	{"mkdir", "dir", func(top string) error { return unix.Mkdir(top+"listed/dir/new", 0o755) }},
	{"link", "dir", func(top string) error { return unix.Link(top+"alias", top+"listed/dir/new") }},
	{"unlink", "dir", func(top string) error { return unix.Unlink(top + "listed/dir/old") }},
	{"rmdir", "dir", func(top string) error { return unix.Rmdir(top + "listed/dir/sub") }},
	{"move-out", "dir", func(top string) error { return unix.Rename(top+"listed/dir/old", top+"new") }},
	{"move-in", "dir", func(top string) error { return unix.Rename(top+"alias", top+"listed/dir/new") }},
	{"rename", "file", func(top string) error { return unix.Rename(top+"alias", top+"new") }},
	{"replace", "file", func(top string) error { return unix.Rename(top+"listed/dir/old", top+"alias") }},
	{"setxattr", "file", func(top string) error { return unix.Setxattr(top+"alias", "user.new", nil, 0) }},
	{"removexattr", "file", func(top string) error { return unix.Removexattr(top+"alias", "user.old") }},
	{"acl", "file", func(top string) error {
		const user = 2
		return unix.Setxattr(top+"alias", "system.posix_acl_access", AclFor(user, 4, 77), 0)
	}},
	{"punch", "file", onAlias(func(fd int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 4096)
	})},
	{"msync", "file", onAlias(func(fd int) error {
		m, err := unix.Mmap(fd, 0, 4096, unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		m[0] = 1
		return errors.Join(unix.Msync(m, unix.MS_SYNC), unix.Munmap(m))
	})},
	{"list", "dir", func(top string) error {
		_, err := os.ReadDir(top + "listed/dir")
		return err
	}},
	{"readlink", "link", func(top string) error {
		_, err := os.Readlink(top + "listed/link")
		return err
	}},
}

func onAlias(call func(fd int) error) func(top string) error {
	return func(top string) error { return WithFile(top+"alias", unix.O_RDWR|unix.O_NOATIME, call) }
}

// prepare makes the files for c, and returns their directory and the path of the one that changes.
func (c hiddenChange) prepare(t *testing.T, v *Volume) (top, changed string) {
	top, err := os.MkdirTemp(v.Mnt, c.name)
	top += "/"
	NoError(t, "prepare", errors.Join(err,
		os.MkdirAll(top+"listed/dir/sub", 0o755),
		os.WriteFile(top+"listed/dir/old", nil, 0o644),
		os.WriteFile(top+"alias", make([]byte, 8192), 0o644),
		unix.Setxattr(top+"alias", "user.old", nil, 0),
		unix.Link(top+"alias", top+"listed/file"),
		unix.Symlink("file", top+"listed/link")))
	changed = top + "listed/" + c.changed
	basicStats(t, changed, 0)
	return top, changed
}

func basicStats(t *testing.T, path string, flags int) (st unix.Statx_t) {
	flags |= unix.AT_SYMLINK_NOFOLLOW
	NoError(t, "statx", unix.Statx(unix.AT_FDCWD, path, flags, unix.STATX_BASIC_STATS, &st))
	return st
}

func expectFreshStats(t *testing.T, path string) {
	if cached, fresh := basicStats(t, path, 0), basicStats(t, path, unix.AT_STATX_FORCE_SYNC); cached != fresh {
		t.Errorf("the kernel has %+v,\nbut the daemon has %+v", cached, fresh)
	}
}

// duringListing calls fn while a thread has the reply to READDIRPLUS, but none of its attributes.
func duringListing(t *testing.T, dir string, fn func()) {
	page, listed := newAbsentPage(t, nil), make(chan error)
	go func() {
		listed <- WithFile(dir, unix.O_RDONLY, func(fd int) error {
			_, err := unix.ReadDirent(fd, page.bytes)
			return err
		})
	}()
	page.awaitAccess()
	fn()
	page.fill()
	NoError(t, "list", <-listed)
}

// TestChangeBesideListing: attributes that a thread takes late do not hide a change.
func TestChangeBesideListing(t *testing.T) { changeBesideListing(t, NewVolume(t).Mount()) }

func changeBesideListing(t *testing.T, v *Volume) {
	for _, c := range hiddenChanges {
		t.Run(c.name, func(t *testing.T) {
			Within(t, []*Volume{v}, Limit, func() {
				top, changed := c.prepare(t, v)
				duringListing(t, top+"listed", func() { NoError(t, c.name, c.call(top)) })
				expectFreshStats(t, changed)
			})
		})
	}
}

// TestChangeBesideStat: the same holds for GETATTR, whose thread only the scheduler can delay.
func TestChangeBesideStat(t *testing.T) {
	v := NewVolume(t).Mount()
	for _, c := range hiddenChanges {
		t.Run(c.name, func(t *testing.T) {
			for i := 0; i < 5*Rounds(t)/int(Slowness) && !t.Failed(); i++ {
				Within(t, []*Volume{v}, Limit, func() {
					top, changed := c.prepare(t, v)
					stop := keepDoing(func() bool { return basicStats(t, changed, unix.AT_STATX_FORCE_SYNC).Ino != 0 })
					NoError(t, c.name, c.call(top))
					stop()
					expectFreshStats(t, changed)
				})
			}
		})
	}
}

// TestReadBesideListing: the time of a read shows when the daemon has learned of the close.
func TestReadBesideListing(t *testing.T) {
	v := NewVolume(t).Mount()
	top, file := hiddenChange{changed: "file"}.prepare(t, v)
	before, f := basicStats(t, file, 0), openLog(t, file, os.O_RDONLY|unix.O_DIRECT)
	Within(t, []*Volume{v}, Limit, func() {
		duringListing(t, top+"listed", func() {
			_, err := f.Read(make([]byte, 4096))
			NoError(t, "read", err)
		})
		NoError(t, "close", f.Close())
	})
	testenv.Await(t, "the new atime", func() bool { return basicStats(t, file, 0).Atime != before.Atime })
}

// TestRevocationBesideListing: a thread that takes its list only after the lock has gone leaves the
// kernel no old attributes.
func TestRevocationBesideListing(t *testing.T) {
	nodes := NewCluster(t, 2)
	nodes[1].Sh("mkdir d; touch d/f")
	Within(t, nodes, Limit, func() {
		duringListing(t, nodes[0].On("d"), func() { NoError(t, "chmod", os.Chmod(nodes[1].On("d/f"), 0o400)) })
	})
	testenv.Await(t, "the new mode", func() bool { return basicStats(t, nodes[0].On("d/f"), 0).Mode&0o777 == 0o400 })
}
