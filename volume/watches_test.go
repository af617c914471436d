// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

// watch begins a watch and reads the file, as a copy does. It returns the table of that copy.
func (m *mount) watch(t *testing.T, ino format.Ino, slot int) format.Sums {
	ok(t, m.v().SetHiddenXattr(root, ino, format.WatchNames[slot], []byte{}, 0))
	version := must[volume.Attr](t)(m.v().GetVersion(root, ino)).DataVersion
	return tableOf(version, m.read(t, ino))
}

func tableOf(version uint64, data []byte) format.Sums {
	table := format.NewSums(version)
	for off := 0; off < len(data); off += chunk {
		table = table.With(uint64(off), format.ChunkSum(0, data[off:min(off+chunk, len(data))]))
	}
	return table
}

func (f *versionFile) storeTable(table format.Sums) error {
	return f.m.v().SetHiddenXattr(root, f.ino, format.FirstSums, table, 0)
}

func (f *versionFile) expectChecked(when string, want ...int) {
	f.t.Helper()
	if got := f.checkedChunks(); !slices.Equal(got, want) {
		f.t.Errorf("%s the chunks %v are checked, want %v", when, got, want)
	}
}

func TestWatchGivesChecksumsToUnchangedChunks(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, c := range partChanges {
			f := newFile()
			ok(t, f.m.v().Removexattr(root, f.ino, format.FirstSums))
			table := f.m.watch(t, f.ino, 0)
			ok(t, c.do(f))
			for range 2 { // a request may be repeated
				ok(t, f.storeTable(table))
			}
			f.expectChecked("after "+name, slices.Delete([]int{0, 1, 2, 3, 4, 5, 6, 7}, c.first, c.last+1)...)
			if n := f.m.tables(t, f.ino); n != 2 {
				t.Errorf("after %s the file has %d xattrs instead of a table and a record", name, n)
			}
		}
	})
}

func TestWatchesOverlap(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		var tables []format.Sums
		for slot := range 3 {
			ok(t, f.tryWrite(root, int64(slot*chunk), 7, 0))
			tables = append(tables, f.m.watch(t, f.ino, slot))
		}
		ok(t, f.tryWrite(root, 3*chunk, 7, 0))
		f.expectChecked("during the copies", 4, 5, 6, 7)
		ok(t, f.storeTable(tables[1]))
		f.expectChecked("after the second copy", 0, 1, 4, 5, 6, 7)
		wantErr(t, "the checksums of an earlier copy", f.storeTable(tables[0]), syscall.ESTALE)
		ok(t, f.storeTable(tables[2]))
		f.expectChecked("after the third copy", 0, 1, 2, 4, 5, 6, 7)
	})
}

func TestCopiesStoreTheirTablesAtOnce(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		for range testenv.Bulk(200) {
			var tables []format.Sums
			ok(t, f.tryWrite(root, 0, 7, 0))
			for slot := range format.WatchNames {
				ok(t, f.m.v().SetHiddenXattr(root, f.ino, format.WatchNames[slot], []byte{}, 0))
				tables = append(tables, format.NewSums(f.see()))
			}
			ok(t, f.tryWrite(root, 0, 7, 0))
			var wg sync.WaitGroup
			for _, table := range tables {
				wg.Go(func() { _ = f.storeTable(table) }) // the count below judges the result
			}
			wg.Wait()
			if n := f.m.tables(t, f.ino); n != 2 {
				t.Fatalf("the file has %d xattrs instead of a table and a record", n)
			}
		}
	})
}

func TestWatchThatMissesChangesGivesNothing(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, spoil := range map[string]func(f *versionFile){
			"a new start": func(f *versionFile) { f.m.watch(t, f.ino, 0) },
			"damage":      (*versionFile).markDamaged,
			"an older mount": func(f *versionFile) {
				f.m.v().IgnoreChecksums(f.ino)
				ok(t, f.tryWrite(root, 2*chunk, 7, 0))
			},
		} {
			f := newFile()
			ok(t, f.tryWrite(root, 0, 7, 0))
			table := f.m.watch(t, f.ino, 0)
			ok(t, f.tryWrite(root, chunk, 7, 0))
			spoil(f)
			wantErr(t, "the checksums after "+name, f.storeTable(table), syscall.ESTALE)
		}
		f := newFile()
		forged := format.AppendChanges(nil, f.see())
		wantErr(t, "a forged watch", f.m.v().SetHiddenXattr(root, f.ino, format.WatchNames[0], forged, 0),
			syscall.EINVAL)
	})
}

func TestWatchLeavesTheIndexAlone(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		ok(t, f.tryWrite(root, 0, 7, 0))
		f.sync()
		before := must[volume.Attr](t)(f.m.v().Getattr(root, f.ino))
		f.m.watch(t, f.ino, 0)
		if now := must[volume.Attr](t)(f.m.v().Getattr(root, f.ino)); now.MetaSeq != before.MetaSeq {
			t.Errorf("meta_seq has gone from %d to %d", before.MetaSeq, now.MetaSeq)
		}
	})
}

// The power fails amid watches, new tables and direct writes. A copy on another host survives that,
// and stores its table afterwards. No chunk rots, so a bad one is a write that healing would take
// back.
func TestPowerCutsDuringWatches(t *testing.T) {
	rng := testenv.Rand(t)
	buf := block.AlignedBuf(blockSize)
	defer block.FreeBuf(buf)
	for range testenv.Bulk(100) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 2)
			f := &versionFile{t: t, w: w, m: w.quietMount()}
			f.ino = f.m.create(t, "f", pattern(longSize, 1)).Ino
			f.sync()
			table := f.m.watch(t, f.ino, 0)
			for range 1 + rng.IntN(30) {
				switch rng.IntN(8) {
				case 0:
					table = f.m.watch(t, f.ino, rng.IntN(2))
				case 1:
					_ = f.storeTable(table) // the writes may have reached all chunks
				case 2:
					f.sync()
				default:
					buf[0]++
					_, _, err := f.m.v().Write(root, f.ino, int64(rng.IntN(7)*chunk), buf, volume.WriteDirect)
					ok(t, err)
				}
			}
			cut := rand.New(rand.NewPCG(rng.Uint64(), 0))
			after := openWorld(t, w.meta.Crash(cut, 50), w.data.Crash(cut, 50))
			f.m.close()
			defer after.confirmDeath()()
			f = &versionFile{t: t, w: after, m: after.quietMount(), ino: f.ino}
			must[[]byte](t)(f.readAt(0, longSize))
			_ = f.storeTable(table) // the cut may have taken its watch
			must[[]byte](t)(f.readAt(0, longSize))
			f.m.close()
			after.check()
		})
	}
}

func TestAppendLeavesDamageHealable(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, grow := range map[string]func(f *versionFile) error{
			"a long append": func(f *versionFile) error {
				_, _, err := f.m.v().Write(root, f.ino, 0, pattern(3<<20, 2), volume.WriteAppend)
				return err
			},
			"a move to the end": partChanges["move in"].do,
		} {
			f := newFile()
			f.markDamaged()
			ok(t, grow(f))
			if d := format.ParseDamage(f.damage()); d.Version == 0 || d.NeedsDecision {
				t.Errorf("after %s the damage is %q", name, f.damage())
			}
		}
	})
}

func (f *versionFile) watchAppends() {
	ok(f.t, f.m.v().SetHiddenXattr(root, f.ino, format.AppendsName, []byte{}, 0))
}

// hasOnlyGrown reports whether the watch of appends covers all changes since a version.
func (f *versionFile) hasOnlyGrown(since uint64) bool {
	now, buf := f.see(), make([]byte, format.MaxChangesSize)
	n, err := f.m.v().Getxattr(root, f.ino, format.AppendsName, buf)
	if err == syscall.ENODATA {
		return false
	}
	ok(f.t, err)
	w := format.Changes(buf[:n])
	return w.Reaches(now) && w.IsEmpty() && w.Base() <= since
}

func TestWatchOfAppends(t *testing.T) {
	changes := map[string]func(f *versionFile) error{
		"the last byte": func(f *versionFile) error {
			return f.tryWrite(root, int64(len(f.m.read(t, f.ino))-1), 7, 0)
		},
	}
	for name, c := range partChanges {
		changes[name] = c.do
	}
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, change := range changes {
			f := newFile()
			f.watchAppends()
			version, old := f.see(), f.m.read(t, f.ino)
			ok(t, change(f))
			ok(t, f.tryWrite(root, 0, 7, volume.WriteAppend))
			f.watchAppends() // another copy begins
			if want := bytes.HasPrefix(f.m.read(t, f.ino), old); f.hasOnlyGrown(version) != want {
				t.Errorf("after %s the watch is wrong: the old bytes are kept: %t", name, want)
			}
		}
	})
}

func TestWatchOfAppendsInOneChunk(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, spoil := range map[string]func(f *versionFile){
			"an overwrite": func(f *versionFile) { ok(t, f.tryWrite(root, 0, blockSize, volume.WriteDirect)) },
			"an older mount": func(f *versionFile) {
				f.m.v().IgnoreChecksums(f.ino)
				ok(t, f.tryWrite(root, 0, 7, 0))
			},
		} {
			f := newFile()
			f.truncate(2 * blockSize)
			f.watchAppends()
			version := f.see()
			ok(t, f.tryWrite(root, 0, 7, volume.WriteAppend))
			if !f.hasOnlyGrown(version) {
				t.Error("an append ends the watch")
			}
			ok(t, f.tryWrite(root, 0, 7, volume.WriteAppend))
			f.sync() // no program has seen this version, so an overwrite could stay in place
			spoil(f)
			if f.hasOnlyGrown(version) {
				t.Errorf("the watch outlasts %s", name)
			}
		}
	})
}

func TestWatchOfAppendsGivesNoChecksums(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		ok(t, f.tryWrite(root, 0, 7, 0))
		f.watchAppends()
		table := tableOf(f.see(), f.m.read(t, f.ino))
		ok(t, f.tryWrite(root, 0, 7, volume.WriteAppend))
		wantErr(t, "the checksums", f.storeTable(table), syscall.ESTALE)
		forged := format.AppendChanges(nil, 1)
		wantErr(t, "a forged watch", f.m.v().SetHiddenXattr(root, f.ino, format.AppendsName, forged, 0), syscall.EINVAL)
	})
}
