// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/block"
	"scoutfs/btree/btreetest"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/salvage"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
)

// TestSalvage loses each leaf of a volume in turn. Files come back from a dump and from the index
// of a later object with their inode numbers, and an agent recalls them.
func TestSalvage(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		contents, inos := make(map[string][]byte), make(map[string]format.Ino)
		write := func(name string) {
			contents[name] = bytes.Repeat([]byte(name), 700)
			w.Write(name, contents[name])
			w.SetXattr(name, "user.name", name)
			inos[name] = w.Stat(name).Ino
		}
		for i := range 40 {
			write(fmt.Sprintf("d%d/f%d", i%2, i))
		}
		w.Write("d0/deleted", []byte("deleted before the dump"))
		w.Run(BackUpOnly)
		w.Remove("d0/deleted")
		w.Run(Release("d0"))
		w.Run(Task("dump"))
		write("d1/later")
		w.Run(BackUpOnly)
		w.Vol.Close()

		process := w.Process()
		o := salvage.Options{Archive: func(
			ctx context.Context, addresses []string, fsid uint64, exist []format.Ino, mayExist func(format.Ino) bool,
		) ([]*container.Entry, error) {
			return LastKnownIn(ctx, process.Env, addresses, fsid, exist, mayExist)
		}}
		p, err := salvage.Prepare(t.Context(), w.Vol.Meta, w.Vol.Data, o) // it merges the log trees
		if err == nil {
			err = p.Apply(mkfs.ByVolume)
		}
		if err != nil {
			t.Fatal(err)
		}
		leaves := leavesOf(t, w.Vol.Meta)
		stored := map[*simtest.Store][]string{w.Store1: w.Store1.Keys(""), w.Store2: w.Store2.Keys("")}
		for i, leaf := range leaves[:testenv.Bulk(len(leaves))] {
			meta := w.Vol.Meta.Clone()
			meta.Corrupt(int64(leaf)<<format.LargeShift, format.LargeSize)
			p, err := salvage.Prepare(t.Context(), meta, w.Vol.Data, o)
			if err == nil {
				err = p.Apply(mkfs.ByVolume)
			}
			if err != nil {
				t.Fatalf("leaf %d: %v", i, err)
			}
			h := NewNode(t, w.Site, fmt.Sprint("host", i), testvolume.Open(t, meta, w.Vol.Data.Clone()))
			if h.Exists(container.Dir + "/queue/intact") {
				t.Errorf("leaf %d: the agents would trust their queue", i)
			}
			agent := h.StartAgent()
			for name, want := range contents {
				if got := h.Within(simtest.Patience).Read(name); !bytes.Equal(got, want) ||
					h.Stat(name).Ino != inos[name] || h.Xattrs(name)["user.name"] != name {
					t.Errorf("leaf %d: %s is not as it was", i, name)
				}
			}
			if slices.Contains(h.List("d0"), "deleted") {
				t.Errorf("leaf %d: a deleted file is back", i)
			}
			if err := agent.Stop(); err != nil {
				t.Error(err)
			}
			h.Run(BackUpOnly)
			h.Run(Task("dump"))
			h.Vol.Close()
			for s, keys := range stored { // the next volume would see the work of a clone
				for _, key := range s.Keys("") {
					if !slices.Contains(keys, key) {
						s.Remove(key)
					}
				}
			}
		}
	})
}

func leavesOf(t *testing.T, meta block.Device) (list []format.Blkno) {
	s, err := block.ReadSuper(meta)
	if err == nil {
		c := block.NewCache(meta, block.CacheOptions{Fsid: s.Hdr.Fsid})
		err = btreetest.Check(c, &s.FSRoot, btreetest.CheckOptions{Block: func(ref format.BlockRef, level int) error {
			if level == 0 {
				list = append(list, ref.Blkno)
			}
			return nil
		}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return list
}
