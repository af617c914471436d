// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage_test

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/btreetest"
	"scoutfs/format"
	"scoutfs/offline/check/checktest"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/salvage"
	"scoutfs/srch"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

var campaign = flag.Bool("campaign", false, "damage every block in every way")

// target is a metadata block that the volume uses.
type target struct {
	kind  string
	blkno format.Blkno
	// lo and hi are the keys of a leaf with items of files. Both are zero for other blocks.
	lo, hi format.Key
}

func (b target) String() string {
	return fmt.Sprintf("%s: %d, from %v to %v;", b.kind, b.blkno, b.lo, b.hi)
}

func (b target) isLeaf() bool { return b.hi != format.Key{} }

// targets lists all blocks that the super block reaches.
func targets(t testing.TB, meta block.Device) (list []target) {
	s, err := block.ReadSuper(meta)
	must(t, err)
	c := block.NewCache(meta, block.CacheOptions{Fsid: s.Hdr.Fsid})
	add := func(kind string, b format.Blkno) {
		if b != 0 && !slices.ContainsFunc(list, func(o target) bool { return o.blkno == b }) {
			list = append(list, target{kind: kind, blkno: b})
		}
	}
	tree := func(kind string, root format.BtreeRoot, fn func(*btree.Item)) {
		hasFiles := kind == "fs_root" || kind == "log tree" || kind == "completion"
		must(t, btreetest.Check(c, &root, btreetest.CheckOptions{
			Subtree: true,
			Block: func(ref format.BlockRef, level int) error {
				add(fmt.Sprint(kind, " level ", level), ref.Blkno)
				return nil
			},
			Item: func(it *btree.Item) error {
				if last := &list[len(list)-1]; hasFiles && strings.HasSuffix(last.kind, " 0") {
					if !last.isLeaf() || it.Key.Less(&last.lo) {
						last.lo = it.Key
					}
					if last.hi.Less(&it.Key) {
						last.hi = it.Key
					}
				}
				if fn != nil {
					fn(it)
				}
				return nil
			},
		}))
	}
	lists := func(heads ...format.AllocList) {
		for _, head := range heads {
			for ref := head.Ref; !ref.IsNull(); {
				add("list", ref.Blkno)
				b, err := c.Read(ref, alloc.ListKind)
				must(t, err)
				ref = format.Overlay[format.AllocListBlock](b.Bytes()).Next
				b.Release()
			}
		}
	}
	search := func(f format.SrchFile) {
		must(t,
			srch.Blocks(c, &f, func(ref format.BlockRef, _ int) error { add("search file", ref.Blkno); return nil }))
	}
	tree("fs_root", s.FSRoot, nil)
	tree("logs_root", s.LogsRoot, func(it *btree.Item) {
		lt, _ := format.Load[format.LogTrees](it.Val)
		tree("log tree", lt.ItemRoot, nil)
		tree("free data", lt.DataAvail.Root, nil)
		tree("free data", lt.DataFreed.Root, nil)
		lists(lt.MetaAvail, lt.MetaFreed)
		add("bloom", lt.BloomRef.Blkno)
		search(lt.SrchFile)
	})
	tree("log_merge", s.LogMerge, func(it *btree.Item) {
		switch it.Key.Zone {
		case format.ZoneMergeRequest:
			r, _ := format.Load[format.MergeRequest](it.Val)
			lists(r.MetaAvail, r.MetaFreed)
		case format.ZoneMergeComplete:
			r, _ := format.Load[format.MergeComplete](it.Val)
			if !r.MetaAvail.Ref.IsNull() {
				lists(r.MetaAvail, r.MetaFreed)
				tree("completion", r.Root, nil)
			}
		case format.ZoneMergeFreeing:
			if r, _ := format.Load[format.MergeFreeing](it.Val); r.Key == (format.Key{}) {
				tree("freeing", r.Root, nil)
			}
		}
	})
	tree("mounted_clients", s.MountedClients, nil)
	tree("srch_root", s.SrchRoot, func(it *btree.Item) {
		if f, _ := format.Load[format.SrchFile](it.Val); it.Key.Type <= format.TypeSrchFile {
			search(f)
		}
	})
	tree("free data", s.DataAlloc.Root, nil)
	tree("free metadata", s.MetaAlloc[0].Root, nil)
	tree("free metadata", s.MetaAlloc[1].Root, nil)
	lists(s.ServerMetaAvail[0], s.ServerMetaAvail[1], s.ServerMetaFreed[0], s.ServerMetaFreed[1])
	return list
}

// harms are the ways in which a block gets damaged.
var harms = []struct {
	name string
	do   func(t testing.TB, d *simdisk.Disk, off int64)
}{
	{"zeroed", func(t testing.TB, d *simdisk.Disk, off int64) {
		buf := block.AlignedBuf(format.LargeSize)
		defer block.FreeBuf(buf)
		clear(buf)
		must(t, block.WriteAt(d, buf, off))
		must(t, d.Flush())
	}},
	{"wrong item", func(_ testing.TB, d *simdisk.Disk, off int64) { d.Corrupt(off+600, 4) }},
	{"wrong value", func(_ testing.TB, d *simdisk.Disk, off int64) { d.Corrupt(off+62000, 4) }},
	{"bad sector", func(_ testing.TB, d *simdisk.Disk, off int64) {
		d.SetFault(func(op simdisk.FaultOp) error {
			if bad := off + 14*format.SmallSize; op.Off <= bad && bad < op.Off+int64(op.Len) {
				if !op.Write {
					return simdisk.ErrInjected
				}
				off = -format.LargeSize // the device has replaced it
			}
			return nil
		})
	}},
}

func (s *state) options(withArchive bool) salvage.Options {
	if !withArchive {
		return salvage.Options{NoArchive: true}
	}
	return salvage.Options{Archive: s.archive.lastKnown, Addresses: []string{"/fake"}}
}

// salvaged salvages a volume, and checks it.
func salvaged(t testing.TB, d disks, o salvage.Options) *salvage.Report {
	t.Helper()
	p, err := salvage.Prepare(t.Context(), d.meta, d.data, o)
	must(t, err)
	must(t, p.Apply(mkfs.ByCaller))
	checktest.Verify(t, d.meta, d.data)
	return &p.Report
}

const nothingNames = "lost files that nothing names"

// compare checks that each file is as it was, or that the report says what has become of it.
func (s *state) compare(t testing.TB, d disks, r *salvage.Report) {
	t.Helper()
	now, named := d.read(t, s.archive), map[format.Ino]salvage.File{}
	for _, f := range r.Files {
		named[f.Ino] = f
	}
	isUnnamed := slices.ContainsFunc(r.Notes, func(n string) bool { return strings.Contains(n, nothingNames) })
	for _, ino := range slices.Sorted(maps.Keys(s.files)) {
		was, is := s.files[ino], now[ino]
		f, isNamed := named[ino]
		if !isNamed {
			f.Outcome = salvage.Restored
		}
		wrong := func(what string, a, b any) {
			t.Helper()
			t.Errorf("inode %d: %s: was %.150q, is %.150q; the report has %v %q", ino, what, a, b, f.Outcome,
				f.Details)
		}
		switch {
		case is == nil && (f.Outcome == salvage.Lost || isUnnamed && !isNamed):
		case is == nil, f.Outcome == salvage.Lost:
			wrong("existence", "there", fmt.Sprint(is != nil))
		case is.target != was.target:
			wrong("target", was.target, is.target)
		case is.contents != was.contents && f.Outcome != salvage.Older && !strings.Contains(fmt.Sprint(f.Details),
			"its contents may"):
			wrong("contents", strings.TrimLeft(was.contents, "\x00"), strings.TrimLeft(is.contents, "\x00"))
		case f.Outcome != salvage.Restored:
		case is.attributes() != was.attributes() || !maps.Equal(is.xattrs, was.xattrs):
			wrong("attributes", was.attributes(), is.attributes())
		case !slices.Equal(is.names, was.names):
			wrong("names", fmt.Sprint(was.names), fmt.Sprint(is.names))
		}
	}
	for ino, is := range now {
		if _, isNamed := named[ino]; s.files[ino] == nil && !isNamed && !strings.HasPrefix(now.path(is.names[0]),
			"/lost+found") {
			t.Errorf("inode %d, %q, has appeared without a line in the report", ino, now.path(is.names[0]))
		}
	}
}

// try damages one block of a state, salvages the volume, and compares its files.
func (s *state) try(t *testing.T, b target, harm int, withArchive bool) (r *salvage.Report) {
	t.Run(fmt.Sprintf("%s/%s/%d/%s/archive=%v", s.name, b.kind, b.blkno, harms[harm].name, withArchive),
		func(t *testing.T) {
			d := s.clone()
			harms[harm].do(t, d.meta, int64(b.blkno)<<format.LargeShift)
			o := s.options(withArchive)
			if harm > 0 || !*campaign { // it takes long
				o = o.WithoutFreed()
			}
			r = salvaged(t, d, o)
			if len(r.Blocks) != 1 || r.Blocks[0].Block != b.blkno || r.Blocks[0].Action == "" {
				t.Errorf("the report has the blocks %+v", r.Blocks)
			}
			s.compare(t, d, r)
			for _, f := range r.Files {
				mayBeUncommitted := strings.HasPrefix(b.kind, "logs_root") && f.Outcome == salvage.Unsure
				if !b.isLeaf() && !mayBeUncommitted {
					t.Errorf("a block without items concerns a file: %+v", f)
				}
			}
			if t.Failed() {
				t.Logf("keys %v to %v, notes %q", b.lo, b.hi, r.Notes)
			}
		})
	return r
}

// TestEveryBlock damages each block in each way with -campaign, and otherwise a sample that has
// each kind of block.
func TestEveryBlock(t *testing.T) {
	for _, seed := range testenv.Seeds(t, 1) {
		kinds, outcomes, runs := map[string]int{}, map[salvage.Outcome]int{}, 0
		for _, s := range makeStates(t, seed) {
			for _, b := range targets(t, s.meta) {
				kinds[b.kind]++
				for way := range 2 * len(harms) {
					nr := kinds[b.kind]
					if !*campaign && (way != (nr/7+len(kinds))%(2*len(harms)) || nr > 1 && (!b.isLeaf() || nr%7 != 0)) {
						continue
					}
					if r := s.try(t, b, way/2, way%2 == 0); r != nil {
						runs++
						for _, f := range r.Files {
							outcomes[f.Outcome]++
						}
					}
				}
			}
		}
		t.Logf("campaign: %d salvages of %d kinds of blocks; files: %v", runs, len(kinds), outcomes)
	}
}
