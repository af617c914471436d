// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/volume"
)

// d_off is the position of the next name that exists, wherever a reply ends.
func TestDirectoryOffsets(t *testing.T) {
	onVolume(t, func(t *testing.T, f *FS) {
		root := new(volume.Caller)
		for _, name := range "abcdefgh" { // at positions 2 to 9
			_, err := f.vol.Create(root, format.RootIno, string(name), 0o644)
			must(t, err)
		}
		for _, name := range "acdfh" {
			must(t, f.vol.Unlink(root, format.RootIno, string(name)))
		}
		const direntSize, entryOutSize = 32, 128
		for prefix, list := range map[int]func(<-chan struct{}, *fuse.ReadIn, *fuse.DirEntryList) fuse.Status{
			0: f.ReadDir, entryOutSize: f.ReadDirPlus,
		} {
			for fit := 1; fit <= 6; fit++ {
				var got []uint64
				in := &fuse.ReadIn{NodeId: 1}
				for found := -1; found < len(got); {
					found = len(got)
					reply := make([]byte, fit*(prefix+direntSize))
					if status := list(nil, in, fuse.NewDirEntryList(reply, in.Offset)); !status.Ok() {
						t.Fatal(status)
					}
					for entry := range slices.Chunk(reply, prefix+direntSize) {
						if off := binary.LittleEndian.Uint64(entry[prefix+8:]); off != 0 {
							got, in.Offset = append(got, off), off
						}
					}
				}
				if want := []uint64{1, 3, 6, 8, 9}; !slices.Equal(got, want) {
					t.Errorf("%d entries of %d bytes a reply: offsets %v, want %v", fit, prefix+direntSize, got, want)
				}
			}
		}
	})
}
