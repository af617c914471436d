// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"scoutfs/format"
	"scoutfs/volume"
)

// TestPreallocatedBlocksCount: each reply with attributes counts what fallocate has allocated
// inside of the file, and the stored counts leave it out.
func TestPreallocatedBlocksCount(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	f := must[volume.Attr](t)(m.v().Create(root, rootIno, "f", 0o600)).Ino
	want := func(m *mount, blocks uint64) {
		t.Helper()
		v := m.v()
		dir := must[volume.Attr](t)(v.Lookup(root, rootIno, ".")).Ino
		replies := map[string]volume.Attr{
			"getattr": must[volume.Attr](t)(v.Getattr(root, f)),
			"lookup":  must[volume.Attr](t)(v.Lookup(root, dir, "f")),
			"setattr": must[volume.Attr](t)(v.Setattr(root, f, &volume.SetAttr{Valid: volume.SetMode, Mode: 0o600})),
			"link":    must[volume.Attr](t)(v.Link(root, f, dir, "g")),
		}
		ok(t, v.Unlink(root, dir, "g"))
		ok(t, v.ReadDirPlus(root, dir, 0, func(e *volume.DirEntry, a *volume.Attr) bool {
			if string(e.Name) == "f" {
				replies["readdirplus"] = *a
			}
			return true
		}))
		for call, a := range replies {
			if a.Blocks512() != 8*blocks {
				t.Errorf("%s says %d blocks of 512 bytes, want %d", call, a.Blocks512(), 8*blocks)
			}
		}
	}
	ok(t, m.v().Fallocate(root, f, 0, 0, 100*format.SmallSize))
	want(m, 100)
	m.write(t, f, 10*format.SmallSize, pattern(3*format.SmallSize, 1))
	want(m, 100)
	if a := must[volume.Attr](t)(m.v().Getattr(root, f)); a.OnlineBlocks != 3 || a.OfflineBlocks != 0 {
		t.Errorf("the inode counts %d and %d blocks", a.OnlineBlocks, a.OfflineBlocks)
	}
	must[volume.Attr](t)(m.v().Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize, Size: 200 * format.SmallSize}))
	want(m, 100) // with a hole at the end
	ok(t, m.v().Fallocate(root, f, volume.FallocKeepSize, 190*format.SmallSize, 100*format.SmallSize))
	want(m, 110) // inside of the file
	m.close()
	m = w.mount(mountOptions{})
	want(m, 110)
	must[volume.Attr](t)(m.v().Setattr(root, f, &volume.SetAttr{Valid: volume.SetSize, Size: 5 * format.SmallSize}))
	want(m, 5)
	m.close()
	w.check()
}

// TestLengthOfSymlinks: the length that programs see is that of the target, also for the longest
// one.
func TestLengthOfSymlinks(t *testing.T) {
	m := one(t)
	for _, n := range []int{1, 895, 896, 4095} {
		target := strings.Repeat("x", n)
		a := must[volume.Attr](t)(m.v().Symlink(root, rootIno, fmt.Sprint(n), target))
		if a.Length() != uint64(n) || a.Size != uint64(n)+1 {
			t.Errorf("target of %d bytes: length %d, stored size %d", n, a.Length(), a.Size)
		}
		if got := must[string](t)(m.v().Readlink(root, a.Ino)); got != target {
			t.Errorf("target of %d bytes: read %d", n, len(got))
		}
	}
	if a := must[volume.Attr](t)(m.v().Getattr(root, rootIno)); a.Length() != a.Size {
		t.Errorf("directory of %d bytes: %d", a.Size, a.Length())
	}
}

// TestAvailableSpace: what statfs calls available is what files can take, so nothing once the data
// device is full or metadata is low.
func TestAvailableSpace(t *testing.T) {
	w := newSized(t, 2, diskSize, 256<<20)
	m := w.mount(mountOptions{})
	s := must[volume.Statfs](t)(m.v().Statfs(root))
	if free := m.statfs(t).FreeData; s.Bavail != free || s.Bfree <= free {
		t.Errorf("%d available and %d free blocks, %d of them for data", s.Bavail, s.Bfree, free)
	}
	m.fill(t, "d", 16<<20)
	ok(t, m.v().Fsync(root, rootIno))
	if s = must[volume.Statfs](t)(m.v().Statfs(root)); s.Bavail > unshared || s.Bfree < diskSize/2/format.SmallSize {
		t.Errorf("full: %d available and %d free blocks", s.Bavail, s.Bfree)
	}
	m.close()
	w.check()

	w = newSized(t, 2, lowMeta/2<<format.LargeShift, diskSize)
	m = w.mount(mountOptions{})
	if s = must[volume.Statfs](t)(m.v().Statfs(root)); s.Bavail != 0 || s.Bfree == 0 {
		t.Errorf("metadata is low: %d available and %d free blocks", s.Bavail, s.Bfree)
	}
	_, err := m.v().Create(root, rootIno, "f", 0o600)
	wantErr(t, "create", err, syscall.ENOSPC)
	m.close()
	w.check()
}
