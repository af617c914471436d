// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"testing"

	"scoutfs/format"
	"scoutfs/volume"
)

// TestDirectoryGroups: new directories go to 64 lock groups in turn, but not to one in which
// another mount has changed something.
func TestDirectoryGroups(t *testing.T) {
	w := newWorld(t, 2)
	m1, m2 := w.mount(mountOptions{}), w.mount(mountOptions{})
	var dirs []format.Ino
	mkdirs := func(n int) {
		for range n {
			dirs = append(dirs, must[volume.Attr](t)(m1.v().Mkdir(root, rootIno, fmt.Sprint(len(dirs)), 0o755)).Ino)
		}
	}
	mkdirs(64)
	groups := map[format.Ino]bool{}
	for _, ino := range dirs {
		groups[ino/format.LockGroup] = true
	}
	if len(groups) != 64 {
		t.Errorf("64 directories are in %d groups", len(groups))
	}
	must[volume.Attr](t)(m2.v().Getattr(root, dirs[3]))
	must[volume.Attr](t)(m2.v().Create(root, dirs[5], "f", 0o644))
	mkdirs(64)
	for i, ino := range dirs[64:] {
		if i == 5 && groups[ino/format.LockGroup] || i != 5 && ino != dirs[i]+1 {
			t.Errorf("directory %d has the number %d after %d", 64+i, ino, dirs[i])
		}
	}

	// Both mounts fill directories that the first one has made, and no lock changes hands.
	fill := func(from, to int) {
		for i := from; i < to; i++ {
			must[volume.Attr](t)(m1.v().Create(root, dirs[0], fmt.Sprint(i), 0o644))
			must[volume.Attr](t)(m2.v().Create(root, dirs[1], fmt.Sprint(i), 0o644))
		}
	}
	fill(0, 1)
	revoked := func() uint64 { return m1.Locks.Metrics().InvalidateRequest + m2.Locks.Metrics().InvalidateRequest }
	before := revoked()
	fill(1, 500)
	if n := revoked() - before; n != 0 {
		t.Errorf("%d revocations for files in separate directories", n)
	}
	m1.close()
	m2.close()
	w.check()
}
