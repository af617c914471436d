// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestSymlinkLength: lstat returns the length of the target, whichever request supplied the
// attributes. Tools that build packages and archives compare it with the result of readlink.
func TestSymlinkLength(t *testing.T) {
	nodes := NewCluster(t, 2)
	targets := map[string]string{"short": "f", "long": strings.Repeat("x", 4095)}
	want := func(when, dir string) {
		t.Helper()
		for name, target := range targets {
			path := filepath.Join(dir, name)
			fi, err := os.Lstat(path)
			NoError(t, when, err)
			got, err := os.Readlink(path)
			NoError(t, when, err)
			var stx unix.Statx_t
			NoError(t, when, unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_ALL, &stx))
			if fi.Size() != int64(len(target)) || stx.Size != uint64(len(target)) || got != target {
				t.Errorf("%s: lstat says %d and statx %d bytes for a target of %d, of which readlink gives %d", when,
					fi.Size(), stx.Size, len(target), len(got))
			}
		}
	}
	dir := nodes[0].Mnt
	for name, target := range targets {
		NoError(t, "symlink", os.Symlink(target, filepath.Join(dir, name)))
	}
	want("after symlink", dir)
	for name := range targets {
		NoError(t, "link", os.Link(filepath.Join(dir, name), filepath.Join(dir, name+"-2")))
		NoError(t, "rename", os.Rename(filepath.Join(dir, name+"-2"), filepath.Join(dir, name)))
	}
	want("after link", dir)
	_, err := os.ReadDir(nodes[1].Mnt)
	NoError(t, "list", err)
	want("on the other mount, after a list with attributes", nodes[1].Mnt)
	NoError(t, "lchown", os.Lchown(nodes[1].On("short"), 1, 1))
	want("after lchown", nodes[1].Mnt)
	want("after lchown on the other mount", dir)
}

// TestDf: df neither fails nor lists the status trees, and its available space is the space that
// files can use.
func TestDf(t *testing.T) {
	v := NewVolume(t, 32<<30, 1<<30).Mount()
	trees, err := filepath.Glob(RunDir + "/*/f." + strings.TrimSpace(v.Must("statfs", "-s", "fsid", "-p", v.Mnt))[:6] +
		".r.*")
	if err != nil || len(trees) != 2 {
		t.Fatalf("status trees: %v, %v", trees, err)
	}
	for _, dir := range trees {
		var st unix.Statfs_t
		if err := unix.Statfs(dir, &st); err != nil || st.Blocks != 0 || st.Files != 0 {
			// df leaves out file systems without blocks
			t.Errorf("%s has %d blocks and %d files, %v", dir, st.Blocks, st.Files, err)
		}
		if out, err := Command(Limit, "df", dir); err != nil {
			t.Errorf("df %s: %v %s", dir, err, out)
		}
	}
	avail := func() (blocks uint64) {
		var st unix.Statfs_t
		NoError(t, "statfs", unix.Statfs(v.Mnt, &st))
		return st.Bavail
	}
	if n := avail(); n == 0 || n > 1<<18 {
		t.Errorf("%d blocks available on a data device with %d", n, 1<<18)
	}
	f, err := os.Create(v.On("f"))
	NoError(t, "create", err)
	defer f.Close()
	size := takeAll(t, f)
	NoError(t, "fsync", f.Sync())
	if n := avail(); n > 1024 {
		t.Errorf("%d blocks available on a full data device", n)
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Blocks*512 != size {
		t.Errorf("%d bytes are preallocated, stat says %d, %v", size, st.Blocks*512, err)
	}
}
