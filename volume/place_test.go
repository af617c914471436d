// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"scoutfs/format"
	"scoutfs/volume"
)

// Files that are written at the same time leave no gaps behind, however many there are.
func TestConcurrentFilesLieClose(t *testing.T) {
	m := one(t)
	const rounds, writers, blocks = 30, 4, 10
	var all []volume.Extent
	for round := range rounds {
		var files [writers]format.Ino
		for i := range files {
			files[i] = m.create(t, fmt.Sprint(round, "-", i), nil).Ino
			ok(t, m.v().OpenForWriting(root, files[i], true))
		}
		for i := range int64(writers * blocks) {
			m.write(t, files[i%writers], i/writers*blockSize, pattern(blockSize, 1))
		}
		for _, ino := range files {
			m.v().CloseWritable(ino)
			list := must[[]volume.Extent](t)(m.v().Extents(root, ino, 0, 100))
			if len(list) == 0 || len(list) > 2 {
				t.Fatalf("round %d: extents %v", round, list)
			}
			all = append(all, list...)
		}
	}
	slices.SortFunc(all, func(a, b volume.Extent) int { return cmp.Compare(a.Blkno, b.Blkno) })
	gaps := 0
	for i, e := range all[1:] {
		if all[i].Blkno+format.Blkno(all[i].Blocks) != e.Blkno {
			gaps++
		}
	}
	if gaps >= writers {
		t.Errorf("%d writers have left %d gaps", writers, gaps)
	}
}

func TestFreePreallocated(t *testing.T) {
	m := one(t)
	v := m.v()
	m.tun.DataPreallocBlocks.Store(format.DefaultDataPreallocBlocks)
	f := m.create(t, "f", pattern(9*blockSize, 1)).Ino
	free := func(c *volume.Caller, first, n uint64, want error, layout string) {
		t.Helper()
		if err := v.FreePreallocated(c, f, first*blockSize, n*blockSize); err != want || m.layout(t, f) != layout {
			t.Errorf("%d blocks at %d: %v and %s, want %v and %s", n, first, err, m.layout(t, f), want, layout)
		}
	}
	const written = "0+9 written; 9+7 unwritten"
	free(&volume.Caller{UID: 1}, 9, 7, syscall.EPERM, written)
	free(root, 9, 0, syscall.EINVAL, written)
	free(root, 9, 6, syscall.ESTALE, written)
	free(root, 0, 9, syscall.ESTALE, written)
	m.write(t, f, 9*blockSize, []byte("after the view"))
	free(root, 9, 7, syscall.ESTALE, "0+10 written; 10+6 unwritten")
	before := must[volume.Attr](t)(v.Getattr(root, f))
	free(root, 10, 6, nil, "0+10 written")
	free(root, 10, 6, syscall.ESTALE, "0+10 written")
	after := must[volume.Attr](t)(v.Getattr(root, f))
	before.MetaSeq = after.MetaSeq
	if after != before {
		t.Errorf("the inode is %+v, and was %+v", after, before)
	}
	ok(t, v.Fallocate(root, f, 0, 0, 12*blockSize))
	free(root, 10, 2, syscall.ESTALE, "0+10 written; 10+2 unwritten")
}
