// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"testing"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

// TestWritesWithRegionPreallocation writes, preallocates and cuts a sparse file at random while
// regions are preallocated, and compares it with a copy in memory.
func TestWritesWithRegionPreallocation(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	m.tun.RegionPrealloc.Store(true)
	rng := testenv.Rand(t)
	const blocks = 3000 // more than one region of the default size
	for _, region := range []uint64{0, 1, 7, 64} {
		m.tun.DataPreallocBlocks.Store(region)
		f := must[volume.Attr](t)(m.v().Create(root, rootIno, string('a'+rune(region)), 0o600)).Ino
		want := make([]byte, 0, blocks*format.SmallSize)
		for i := range 300 {
			off := rng.IntN(blocks * format.SmallSize)
			n := 1 + rng.IntN(min(cap(want)-off, 1+rng.IntN(40*format.SmallSize)))
			switch rng.IntN(12) {
			case 0:
				want = want[:min(off, len(want))]
				must[volume.Attr](t)(m.v().Setattr(root,
					f, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(len(want))}))
				clear(want[len(want):cap(want)])
			case 1:
				ok(t, m.v().Fallocate(root, f, volume.FallocKeepSize, int64(off), int64(n)))
			default:
				data := pattern(n, byte(i))
				m.write(t, f, int64(off), data)
				want = want[:max(len(want), off+n)]
				copy(want[off:], data)
			}
		}
		if !bytes.Equal(m.read(t, f), want) {
			t.Errorf("with regions of %d blocks the file is not what was written", region)
		}
	}
	m.close()
	w.check()
}
