// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volumetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/btree/btreetest"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

func TestScanEqualsModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 2)
		for round := range 6 {
			w.change(testenv.Bulk(1000))
			if round%3 == 1 {
				w.merge()
			}
			v := w.view()
			got, r, err := read(t, v, view.Options{Workers: 1 + round%3})
			w.must(err)
			got.mustEqual(t, w.model)
			if r.View != v || r.Inodes != v.Inodes() {
				t.Errorf("the scan has read %d inodes, and the view has %d", r.Inodes, v.Inodes())
			}
		}
	})
}

// A merge changes no file, so every super block that it writes must show the same ones. The totals
// are the hard part: they are sums, and an input that is counted twice changes them.
func TestEveryStepOfAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, 2)
		w.change(200)
		w.merge()
		for i, m := range w.mounts {
			w.must(m.Use(func(v *volume.Volume) error {
				ino := w.create(v, format.RootIno, 2)
				w.others = w.others[:len(w.others)-1] // it must stay
				name := fmt.Sprintf("scoutfs.totl.m%d.1.2.3", i)
				w.model[ino].xattrs[name] = "21"
				return errors.Join(v.Setxattr(root, ino, name, []byte("21"), 0), v.Commit(root))
			}))
			w.change(200)
		}
		synctest.Wait()

		var mu sync.Mutex
		var steps []*simdisk.Disk
		w.Meta.OnWrite(func(op simdisk.FaultOp) {
			mu.Lock()
			if op.Off == block.SuperOff {
				steps = append(steps, w.Meta.Clone())
			}
			mu.Unlock()
		})
		w.merge()
		w.Meta.OnWrite(nil)

		mu.Lock()
		defer mu.Unlock()
		roots := map[format.BlockRef]bool{}
		for _, disk := range steps {
			v, err := view.Newest(disk)
			w.must(err)
			roots[v.Super().FSRoot.Ref] = true
			got, _, err := read(t, v, view.Options{})
			w.must(err)
			got.mustEqual(t, w.model)
			c, key := v.Cursor(), format.KeyTotl(1, 2, 3)
			var sum format.Totl
			for it := range c.Items(key, key) {
				sum, _ = format.Load[format.Totl](it.Value)
			}
			c.Close()
			if sum != (format.Totl{Total: 42, Count: 2}) {
				t.Fatalf("super block %d has the total %+v", v.Super().Hdr.Seq, sum)
			}
		}
		if len(roots) < 2 {
			t.Fatal("no merge has changed the main tree")
		}
	})
}

func TestCursorInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 2)
		w.change(400)
		w.merge()
		w.change(400)
		c := w.view().Cursor()
		defer c.Close()
		got, entries := files{}, map[string]format.Ino{}
		all := append(slices.Clone(w.dirs), w.others...)
		w.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, ino := range all {
			in := c.Inode(ino)
			if in == nil {
				continue
			}
			var names []string
			for e := range in.Entries() {
				names, entries[fmt.Sprintf("%d/%s", e.Dir, e.Name)] = append(names, string(e.Name)), e.Ino
			}
			for _, name := range append(names, "absent") {
				if found, want := in.Lookup(name), entries[fmt.Sprintf("%d/%s", ino, name)]; found != want {
					t.Fatalf("%q in %d is inode %d, want %d", name, ino, found, want)
				}
			}
			w.must(got.add(in))
		}
		w.must(c.Err())
		got.mustEqual(t, w.model)
		for ino, f := range w.model {
			for _, name := range f.names {
				if entries[name] != ino {
					t.Fatalf("%q leads to %d, want %d", name, entries[name], ino)
				}
				delete(entries, name)
			}
		}
		if len(entries) > 0 {
			t.Errorf("%d entries too many", len(entries))
		}
	})
}

// blocks returns the blocks of the main tree at one level, in key order.
func (w *world) blocks(v *view.View, level int) (refs []format.BlockRef) {
	cache := block.NewCache(w.Meta, block.CacheOptions{Fsid: v.Super().Hdr.Fsid})
	w.must(btreetest.Blocks(cache, &v.Super().FSRoot, func(ref format.BlockRef, l int) error {
		if l == level {
			refs = append(refs, ref)
		}
		return nil
	}))
	return refs
}

// flip damages a block, or undoes that.
func flip(d *simdisk.Disk, ref format.BlockRef) {
	d.Corrupt(int64(ref.Blkno)<<format.LargeShift+3000, 4)
}

func TestReusedBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4, 1)
		w.change(600)
		w.merge()
		old := w.view()
		for range 2 { // the last merge leaves the old blocks behind for certain
			w.change(300)
			w.merge()
		}
		now, disk := w.view(), w.Meta.Clone()
		reused := 0
		for _, ref := range w.blocks(old, 0) {
			if !slices.Contains(w.blocks(now, 0), ref) {
				flip(disk, ref)
				reused++
			}
		}
		super := *old.Super()
		super.NextIno = now.Super().NextIno
		old, err := view.Open(disk, &super)
		w.must(err)
		if _, _, err := read(t, old, view.Options{}); reused == 0 || !errors.Is(err, view.ErrStale) {
			t.Fatalf("after the reuse of %d leaves: %v", reused, err)
		}
		noLoss := func(_, _ format.Ino, d *view.Damage) error { return d }
		got, r, err := read(t, old, view.Options{Follow: true, Lost: noLoss})
		w.must(err)
		got.mustEqual(t, w.model)
		if r.View.Super().Hdr.Seq != now.Super().Hdr.Seq {
			t.Error("the result does not name the newest view")
		}

		flip(disk, super.LogsRoot.Ref)
		if _, err := view.Open(disk, &super); !errors.Is(err, view.ErrStale) {
			t.Errorf("without its list of log trees: %v", err)
		}
	})
}

func TestDamageCostsOnlyItsInodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 5, 1)
		w.change(testenv.Bulk(1500))
		w.merge()
		w.change(50)
		v := w.view()
		leaves, spared := w.blocks(v, 0), 0
		for i, ref := range append(leaves, v.Super().FSRoot.Ref) {
			disk := w.Meta.Clone()
			if i%2 == 0 {
				flip(disk, ref)
			} else {
				disk.SetFault(func(op simdisk.FaultOp) error {
					if op.Off>>format.LargeShift == int64(ref.Blkno) {
						return syscall.EIO
					}
					return nil
				})
			}
			v, err := view.Newest(disk)
			w.must(err)
			want, lost := maps.Clone(w.model), false
			lose := func(first, last format.Ino, d *view.Damage) error {
				maps.DeleteFunc(want, func(ino format.Ino, _ file) bool { return ino >= first && ino <= last })
				if lost = true; d.Blkno != ref.Blkno || !strings.Contains(d.Error(), "--salvage") {
					t.Errorf("block %d is damaged, but: %v", ref.Blkno, d)
				}
				return nil
			}
			got, _, err := read(t, v, view.Options{Follow: true, Lost: lose})
			w.must(err)
			got.mustEqual(t, want)
			spared += len(got)
			if _, _, err := read(t, v, view.Options{Follow: true}); lost != errors.Is(err, syscall.EIO) {
				t.Errorf("inodes were lost: %v, but a scan that must not lose any says: %v", lost, err)
			}
		}
		// An inode at the border of two leaves is lost with both.
		if least := (len(leaves)-1)*len(w.model) - 2*len(leaves); spared < least {
			t.Errorf("%d inodes were read in all, want at least %d", spared, least)
		}

		disk := w.Meta.Clone()
		flip(disk, v.Super().LogsRoot.Ref)
		if _, err := view.Newest(disk); !errors.As(err, new(*view.Damage)) {
			t.Errorf("with a damaged list of log trees: %v", err)
		}
	})
}

// counter is a part that allocates nothing.
type counter int

func (c *counter) Reset() { *c = 0 }

func TestCostOfAScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 6, 1)
		const n = 3000
		w.must(w.mounts[0].Use(func(v *volume.Volume) error {
			for range n {
				w.create(v, format.RootIno, 2)
			}
			return v.Commit(root)
		}))
		w.merge()
		disk := w.Meta.Clone()
		v, err := view.Newest(disk)
		w.must(err)
		reads := map[int64]int{}
		disk.SetFault(func(op simdisk.FaultOp) error { reads[op.Off]++; return nil })
		names := 0
		scan := func() {
			c := v.Cursor()
			defer c.Close()
			for in := range c.Inodes(format.RootIno, format.Ino(1<<62)) {
				for range in.Names() {
					names++
				}
			}
			w.must(c.Err())
		}
		scan()
		if names != len(w.model)-1 {
			t.Fatalf("%d names of %d", names, len(w.model)-1)
		}
		if most := slices.Max(slices.Collect(maps.Values(reads))); most != 1 {
			t.Errorf("a block was read %d times", most)
		}
		// The entries of the large directory are half of the tree.
		if all := len(w.blocks(v, 0)); len(reads) > all*2/3 {
			t.Errorf("%d blocks were read, of %d leaves", len(reads), all)
		}
		if c := disk.Counters(); c.Writes+c.Flushes > 0 || c.Batches > 10 {
			t.Errorf("the disk has done %+v", c)
		}
		disk.SetFault(nil)
		if allocs := testing.AllocsPerRun(1, scan); allocs > n/2 {
			t.Errorf("%v allocations for %d inodes", allocs, n)
		}

		stop := errors.New("enough")
		_, err = view.Scan(context.Background(), v, view.Options{}, func(*counter, *view.Inode) error { return nil },
			func(*counter) error { return stop })
		if err != stop {
			t.Errorf("emit has failed, and the scan says: %v", err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		_, err = view.Scan(ctx, v, view.Options{}, func(*counter, *view.Inode) error { cancel(); return nil },
			func(*counter) error { return errors.New("emit was called after the end") })
		if err != context.Canceled {
			t.Errorf("after a cancellation: %v", err)
		}
	})
}
