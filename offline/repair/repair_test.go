// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package repair_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/repair"
	"scoutfs/srch"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

const logRid = 0x1234

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newVolume is an empty volume with a log tree that owns some data space.
func newVolume(t testing.TB) (meta, data *simdisk.Disk) {
	t.Helper()
	meta, data = simdisk.New(2<<30, simdisk.Options{Name: "meta"}), simdisk.New(1<<30, simdisk.Options{Name: "data"})
	_, err := mkfs.Format(meta, data, mkfs.Options{
		Slots:      map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:53000")},
		AllowSmall: true, Fsid: 0xf51d, Time: time.Unix(1700000000, 0),
	})
	must(t, err)
	commit(t, meta, func(tx *btree.Tx, s *format.Super) error {
		lt := format.LogTrees{Rid: logRid, Nr: 1}
		if _, _, err := alloc.MoveExtents(tx, &lt.DataAvail, &s.DataAlloc, alloc.MoveOptions{Total: 1000}); err != nil {
			return err
		}
		return errors.Join(putLog(tx, s, &lt), putXattr(tx, s))
	})
	return meta, data
}

// putXattr gives the root directory a searchable xattr, with its entry.
func putXattr(tx *btree.Tx, s *format.Super) error {
	const name = "scoutfs.srch.a"
	key := format.KeyInode(format.RootIno)
	it, err := btree.Lookup(tx.Cache, &s.FSRoot, &key, nil)
	if err != nil {
		return err
	}
	in, _ := format.Load[format.Inode](it.Val)
	id := in.NextXattrID
	in.NextXattrID++
	xattr := format.KeyXattr(format.RootIno, format.XattrNameHash(name), id, 0)
	h := format.XattrHdr{NameLen: uint8(len(name))}
	var f format.SrchFile
	if err := errors.Join(tx.Update(&s.FSRoot, &key, format.Bytes(&in)),
		tx.Insert(&s.FSRoot, &xattr, append(format.Bytes(&h), name...)),
		srch.AppendLog(tx, &f, []format.SrchEntry{
			{Hash: format.Hash64(name), Ino: format.RootIno, ID: id},
		})); err != nil {
		return err
	}
	file := format.KeySrchLog(f.Ref.Blkno)
	return tx.Insert(&s.SrchRoot, &file, format.Bytes(&f))
}

func putLog(tx *btree.Tx, s *format.Super, lt *format.LogTrees) error {
	key := format.KeyLogTrees(lt.Rid, lt.Nr)
	return tx.Force(&s.LogsRoot, &key, format.Bytes(lt))
}

func commit(t testing.TB, meta block.Device, fn func(tx *btree.Tx, s *format.Super) error) {
	t.Helper()
	v, err := server.OpenOffline(meta)
	must(t, err)
	defer v.Close()
	must(t, v.Commit(fn))
}

func changeSuper(t testing.TB, meta block.Device, fn func(s *format.Super)) {
	t.Helper()
	must(t, server.ChangeSuper(meta, func(s *format.Super) error { fn(s); return nil }))
}

func checked(t testing.TB, meta, data block.Device) *check.Report {
	t.Helper()
	r, err := check.Run(t.Context(), meta, data, check.Options{})
	must(t, err)
	return r
}

// whole reports whether a check has no findings except the log tree without a mount.
func whole(r *check.Report) bool {
	return r.Plan.Empty() && !slices.ContainsFunc(r.Findings, func(f check.Finding) bool {
		return f.Severity != check.Oddity && f.Rule != 23
	})
}

// damages are the repairable damages, each with its repair step. Damages that commits depend on
// come last.
var damages = []struct {
	name, step string
	do         func(t testing.TB, meta block.Device)
}{
	{"length in a log tree", "set total_len of log tree 0000000000001234.1 data_avail from 77 to 1000",
		func(t testing.TB, meta block.Device) {
			commit(t, meta, func(tx *btree.Tx, s *format.Super) error {
				key := format.KeyLogTrees(logRid, 1)
				it, err := btree.Lookup(tx.Cache, &s.LogsRoot, &key, nil)
				if err != nil {
					return err
				}
				lt, _ := format.Load[format.LogTrees](it.Val)
				lt.DataAvail.TotalLen = 77
				return putLog(tx, s, &lt)
			})
		}},
	{"bloom block", "set all bits of log tree 0000000000001234.1 bloom", func(t testing.TB, meta block.Device) {
		commit(t, meta, func(tx *btree.Tx, s *format.Super) error {
			b, err := tx.Alloc.AllocBlock()
			if err != nil {
				return err
			}
			key := format.KeyLogTrees(logRid, 1)
			it, err := btree.Lookup(tx.Cache, &s.LogsRoot, &key, nil)
			if err != nil {
				return err
			}
			lt, _ := format.Load[format.LogTrees](it.Val)
			lt.BloomRef = format.BlockRef{Blkno: b, Seq: 5} // never written
			return putLog(tx, s, &lt)
		})
	}},
	{"leaked inode", "delete inode 1500, which has no name", leakInode},
	{"leaked metadata", "make 1 metadata blocks from", leakMeta},
	{"leaked data", "make 9 data blocks from", func(t testing.TB, meta block.Device) {
		commit(t, meta, func(tx *btree.Tx, s *format.Super) error {
			return alloc.RemoveExtent(tx, &s.DataAlloc, format.Blkno(s.TotalDataBlocks-20), 9)
		})
	}},
	{"quorum block", "replace the damaged block of quorum slot 0 by an empty one",
		func(t testing.TB, meta block.Device) {
			must(t, block.WriteAt(meta, make([]byte, format.SmallSize), int64(format.QuorumBlkno)<<format.SmallShift))
		}},
	{"inode count", "set inode_count of inode count from 12 to 1", func(t testing.TB, meta block.Device) {
		changeSuper(t, meta, func(s *format.Super) { s.InodeCount = 12 })
	}},
	{"length of a tree", "set total_len of data_alloc", func(t testing.TB, meta block.Device) {
		changeSuper(t, meta, func(s *format.Super) { s.DataAlloc.TotalLen += 5 })
	}},
	{"length of the metadata tree", "set total_len of meta_alloc[1]", func(t testing.TB, meta block.Device) {
		changeSuper(t, meta, func(s *format.Super) { s.MetaAlloc[1].TotalLen = 3 })
	}},
	{"lengths of a list", "set first_nr of server_meta_avail[", func(t testing.TB, meta block.Device) {
		changeSuper(t, meta, func(s *format.Super) {
			for i := range s.ServerMetaAvail {
				if l := &s.ServerMetaAvail[i]; l.FirstNr > 0 {
					l.FirstNr, l.TotalNr = l.FirstNr-1, l.TotalNr+7
				}
			}
		})
	}},
	{"damaged list", "empty server_meta_avail[", func(t testing.TB, meta block.Device) {
		s := superOf(t, meta)
		damageBlock(t, meta, s.ServerMetaAvail[0].Ref)
	}},
	{"srch file", "empty srch_root, which is damaged", func(t testing.TB, meta block.Device) {
		s := superOf(t, meta)
		from, to := format.KeySrchLog(0), format.KeySrchLog(^format.Blkno(0))
		must(t, btree.Walk(block.NewCache(meta, block.CacheOptions{Fsid: s.Hdr.Fsid}), &s.SrchRoot, &from, &to,
			func(it *btree.Item) error {
				f, _ := format.Load[format.SrchFile](it.Val)
				damageBlock(t, meta, f.Ref)
				return nil
			}))
	}},
	{"srch_root", "empty srch_root, which is damaged", func(t testing.TB, meta block.Device) {
		damageBlock(t, meta, superOf(t, meta).SrchRoot.Ref)
	}},
	{"lost srch files", "add 1 srch entries", func(t testing.TB, meta block.Device) {
		changeSuper(t, meta, func(s *format.Super) { s.SrchRoot = format.BtreeRoot{} })
	}},
	{"damaged lists", "empty server_meta_avail[1]", func(t testing.TB, meta block.Device) {
		s := superOf(t, meta)
		for _, l := range slices.Concat(s.ServerMetaAvail[:], s.ServerMetaFreed[:]) {
			damageBlock(t, meta, l.Ref)
		}
	}},
	{"damaged trees", "empty data_alloc", func(t testing.TB, meta block.Device) {
		s := superOf(t, meta)
		for _, r := range []format.AllocRoot{s.DataAlloc, s.MetaAlloc[0], s.MetaAlloc[1]} {
			damageBlock(t, meta, r.Root.Ref)
		}
	}},
	{"more in a list's first block than in the list", "set total_nr of server_meta_avail[",
		func(t testing.TB, meta block.Device) {
			changeSuper(t, meta, func(s *format.Super) {
				for i := range s.ServerMetaAvail {
					if l := &s.ServerMetaAvail[i]; l.FirstNr > 0 {
						l.TotalNr = 1 // no mount accepts that
					}
				}
			})
		}},
}

func superOf(t testing.TB, meta block.Device) *format.Super {
	t.Helper()
	s, err := block.ReadSuper(meta)
	must(t, err)
	return s
}

func damageBlock(t testing.TB, meta block.Device, ref format.BlockRef) {
	t.Helper()
	if !ref.IsNull() {
		must(t, block.WriteAt(meta, bytes.Repeat([]byte{0xd5}, format.SmallSize),
			int64(ref.Blkno)<<format.LargeShift+format.SmallSize))
	}
}

// leakMeta leaks every second block of a part, more than one commit can repair.
func leakMeta(t testing.TB, meta block.Device) {
	v, err := server.OpenOffline(meta)
	must(t, err)
	defer v.Close()
	for part := range 20 {
		must(t, v.Commit(func(tx *btree.Tx, s *format.Super) error {
			for i := range 100 {
				b := format.Blkno(s.TotalMetaBlocks) - 10 - format.Blkno(200*part+2*i)
				if err := alloc.RemoveExtent(tx, &s.MetaAlloc[1], b, 1); err != nil {
					return err
				}
			}
			return nil
		}))
	}
}

func TestRepair(t *testing.T) {
	meta, data := newVolume(t)
	if r := checked(t, meta, data); !whole(r) {
		t.Fatalf("new volume: %v", r.Findings)
	}
	for _, d := range damages {
		t.Run(d.name, func(t *testing.T) {
			meta := meta.Clone()
			d.do(t, meta)
			r := checked(t, meta, data)
			if whole(r) {
				t.Fatal("the damage is not found")
			}
			for _, f := range r.Findings {
				if f.Severity != check.Oddity && f.Rule != 23 && !f.Repairable {
					t.Errorf("not repairable: %v", f)
				}
			}
			steps := repair.Steps(&r.Plan)
			if !slices.ContainsFunc(steps, func(s string) bool { return strings.Contains(s, d.step) }) {
				t.Errorf("no %q in the steps %q", d.step, steps[:min(len(steps), 5)])
			}
			if r := repaired(t, meta, data, r); !whole(r) {
				t.Errorf("after the repair: %v", r.Findings)
			}
		})
	}
}

// repaired applies the plan of r, and the one after it if free space is rebuilt.
func repaired(t testing.TB, meta, data block.Device, r *check.Report) *check.Report {
	t.Helper()
	must(t, repair.Apply(t.Context(), meta, &r.Plan, mkfs.ByVolume))
	next := checked(t, meta, data)
	if len(r.Plan.Rebuild) == 0 {
		return next
	}
	return repaired(t, meta, data, next)
}

// TestPowerCut cuts the power at every write of a repair of all damages. The volume can be
// checked afterwards, has no new damage, and a second repair completes the work.
func TestPowerCut(t *testing.T) {
	seed := testenv.Seed(t)
	for _, rebuild := range []bool{false, true} {
		t.Run(fmt.Sprint("rebuild=", rebuild), func(t *testing.T) {
			cutRepair(t, rand.New(rand.NewPCG(seed, 1)), rebuild)
		})
	}
}

// cutRepair covers all damages, or only those that need no rebuild.
func cutRepair(t *testing.T, rng *rand.Rand, rebuild bool) {
	meta, data := newVolume(t)
	for _, d := range damages {
		if rebuild || !strings.HasPrefix(d.step, "empty") {
			d.do(t, meta)
		}
	}
	before := checked(t, meta, data)
	var cuts []*simdisk.Disk
	run := meta.Clone()
	run.OnWrite(func(op simdisk.FaultOp) {
		if op.Off>>format.SmallShift == int64(format.SuperBlkno) || rng.IntN(40) == 0 {
			cuts = append(cuts, run.Crash(rng, 50))
		}
	})
	r := repaired(t, run, data, before)
	run.OnWrite(nil)
	if !whole(r) {
		t.Fatalf("after the repair: %v", r.Findings)
	}
	t.Logf("%d cuts", len(cuts))
	for i, cut := range cuts {
		r := checked(t, cut, data)
		if r.Counts.Errors > before.Counts.Errors {
			t.Errorf("cut %d: %+v, before the repair %+v", i, r.Counts, before.Counts)
		}
		if r := repaired(t, cut, data, r); !whole(r) {
			t.Errorf("cut %d: after the second repair: %v", i, r.Findings)
		}
	}
}

// The repair does not change a volume that may be in use, that has changed, or whose other damage
// could explain space without owner.
func TestRefuse(t *testing.T) {
	meta, data := newVolume(t)
	leakMeta(t, meta)
	r := checked(t, meta, data)
	if r.Plan.Empty() {
		t.Fatal("nothing to do")
	}
	busy := meta.Clone()
	changeSuper(t, busy, func(s *format.Super) { s.MountedClients = s.LogsRoot })
	if err := repair.Apply(t.Context(), busy, &r.Plan, mkfs.ByVolume); !errors.Is(err, syscall.EBUSY) {
		t.Errorf("with mounts: %v", err)
	}
	changed := meta.Clone()
	changeSuper(t, changed, func(s *format.Super) { s.NextIno++ })
	if err := repair.Apply(t.Context(), changed, &r.Plan, mkfs.ByVolume); err == nil ||
		!strings.Contains(err.Error(), "has changed") {
		t.Errorf("changed since the check: %v", err)
	}
	damaged := meta.Clone()
	commit(t, damaged, func(tx *btree.Tx, s *format.Super) error {
		key := format.KeyFreeOrder(format.Blkno(s.TotalDataBlocks-5), 2)
		return errors.Join(tx.Insert(&s.DataAlloc.Root, &key, nil), tx.Insert(&s.FSRoot, &key, nil))
	})
	if r := checked(t, damaged, data); len(r.Plan.Meta) > 0 || len(r.Plan.Kept) != 1 {
		t.Errorf("with other damage %d extents are to be freed, kept: %q", len(r.Plan.Meta), r.Plan.Kept)
	}
	if got := checked(t, meta, data); got.Counts != r.Counts {
		t.Errorf("a check has changed the volume: %+v, before %+v", got.Counts, r.Counts)
	}
}
