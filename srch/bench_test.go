// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package srch_test

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/srch"
)

// indexed writes log files of 10 million entries to a new file with O_DIRECT, and
// compacts them as mounts do. A tenth of the entries have one hash, the rest a hash each.
func indexed(b *testing.B, common uint64) (dev block.Device, files []format.SrchFile) {
	const logs, perLog = 40, 250_000
	path := filepath.Join(b.TempDir(), "meta")
	must(b, os.WriteFile(path, nil, 0o600))
	must(b, os.Truncate(path, 32<<30))
	dev, err := block.Open(path, block.OpenOptions{})
	must(b, err)
	v, r := newVolumeOn(b, dev), rand.New(rand.NewPCG(1, 0))
	room := func(n int) {
		must(b, v.w.Write())
		if avail, _ := v.pair.Room(); avail < n {
			v.refill(b)
		}
	}
	classes := map[int][]format.SrchFile{} // those of log files are under -1
	add := func(class int, f format.SrchFile) {
		flag := uint8(format.SrchCompactLog)
		for {
			list := append(classes[class], f)
			if classes[class] = list; len(list) < 4 {
				return
			}
			c := format.SrchCompact{Flags: flag, Nr: 4}
			for i := range list {
				c.In[i].File = list[i]
			}
			for done := false; !done; {
				room(int(srch.CompactRoom(&c)))
				done, err = srch.Compact(v.tx, &c, srch.CompactOptions{Pause: v.w.Write})
				must(b, err)
			}
			classes[class] = nil
			f, flag, class = c.Out, format.SrchCompactSorted, srch.Order(c.Out.Blocks)
		}
	}
	entries := make([]format.SrchEntry, perLog)
	for n := range logs {
		for i := range entries {
			entries[i] = format.SrchEntry{Hash: r.Uint64(), Ino: format.Ino(1024 + n*perLog + i), ID: 1}
			if i%10 == 0 {
				entries[i].Hash = common
			}
		}
		room(500)
		var f format.SrchFile
		must(b, srch.AppendLog(v.tx, &f, entries))
		add(-1, f)
	}
	must(b, v.w.Write())
	for _, list := range classes {
		files = append(files, list...)
	}
	return dev, files
}

// BenchmarkSearch searches 10 million entries after compaction, from the device: for an
// xattr that no inode has, and for one that a million have.
func BenchmarkSearch(b *testing.B) {
	const common = 0x1234567890abcdef
	dev, files := indexed(b, common)
	defer dev.Close()
	for name, c := range map[string]struct {
		hash uint64
		want int
	}{"found=0": {common + 1, 0}, "found=1000000": {common, 1_000_000}} {
		b.Run(name, func(b *testing.B) {
			blocks := int64(0)
			for b.Loop() {
				s := srch.NewSearch(block.NewCache(dev, block.CacheOptions{Fsid: 5, Budget: 64 << 20}), c.hash,
					0, ^format.Ino(0), srch.MaxFound)
				for i := range files {
					must(b, s.Sorted(&files[i]))
				}
				if inos, _ := s.Found(); len(inos) != c.want {
					b.Fatalf("%d inodes", len(inos))
				}
				blocks += s.Counts.SearchSortedBlock
			}
			b.ReportMetric(float64(blocks)/float64(b.N), "blocks/op")
			b.ReportMetric(float64(len(files)), "files")
		})
	}
}
