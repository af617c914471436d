// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"scoutfs/format"
	"scoutfs/offline/check"
)

// leakIno is an inode number that rich does not use.
const leakIno = 1500

// leak adds the inode item that a mkdir of the original leaves behind if another mount creates
// the name first.
func (v *vol) leak(change func(in *format.Inode), more itemMap) {
	v.t.Helper()
	in := format.Inode{MetaSeq: 50, DataSeq: 50, NextReaddirPos: 2, Version: 7, Nlink: 1, Mode: 0o040777}
	change(&in)
	size := format.InodeSize(uint64(v.super().FmtVers))
	items := itemMap{format.KeyInode(leakIno): bytes.Clone(format.Bytes(&in)[:size])}
	maps.Copy(items, more)
	v.setFS(items)
}

// TestLeakedInode: the inode that stays behind when two mounts of the original create the same
// name at once is a known oddity, and can be deleted.
func TestLeakedInode(t *testing.T) {
	for _, version := range []uint64{1, 2} {
		whole := rich(t, version)
		before := whole.run()
		for _, mode := range []uint32{0o040777, 0o100644} {
			v := whole.clone(t)
			v.leak(func(in *format.Inode) { in.Mode = mode }, nil)
			if quick, err := check.RunOnce(t.Context(), v.meta, v.data, false); err != nil || quick == nil {
				t.Errorf("version %d, mode %o: digests do not suffice, %v", version, mode, err)
			}
			r := v.run()
			if !r.Clean() || r.ExitCode() != check.ExitClean || r.Inodes != before.Inodes || r.Doubtful != 0 ||
				len(r.Plan.Counters) != 0 {
				t.Errorf("version %d, mode %o: %+v", version, mode, r)
			}
			if !slices.Equal(r.Plan.Inodes, []format.Ino{leakIno}) {
				t.Errorf("version %d, mode %o: the plan deletes %v", version, mode, r.Plan.Inodes)
			}
			i := slices.IndexFunc(r.Findings, func(f check.Finding) bool { return f.Rule == 29 })
			if i < 0 || r.Findings[i].Severity != check.Oddity || !r.Findings[i].Repairable ||
				r.Findings[i].Structure != "inode 1500" {
				t.Errorf("version %d, mode %o: findings %v", version, mode, r.Findings)
			}
		}
	}
}

// TestNotLeaked has inodes without a name that have more than the original leaves behind: they
// are damage.
func TestNotLeaked(t *testing.T) {
	whole := rich(t, 2)
	name := format.AppendDirent(nil, format.DirentHdr{
		Ino: leakIno, Hash: format.NameHash("x"), Pos: 2, Type: format.DirentDir,
	}, "x")
	extent := format.Extent{Flags: format.ExtentOffline}
	for _, c := range []struct {
		name   string
		change func(in *format.Inode)
		more   itemMap
	}{
		{"size", func(in *format.Inode) { in.Size = 1 }, nil},
		{"nlink", func(in *format.Inode) { in.Nlink = 2 }, nil},
		{"unlinked", func(in *format.Inode) { in.Nlink = 0 }, nil},
		{"data version", func(in *format.Inode) { in.Mode, in.DataVersion = 0o100644, 1 }, nil},
		{"blocks", func(in *format.Inode) {
			in.Mode, in.OfflineBlocks = 0o100644, 4
		}, itemMap{format.KeyExtent(leakIno, 3, 4): format.Bytes(&extent)}},
		{"backref", func(*format.Inode) {}, itemMap{format.KeyBackref(leakIno, 1, 2): name}},
		{"xattr", func(in *format.Inode) { in.NextXattrID = 1 }, xattrItems(itemMap{}, leakIno, 0, "user.x", "x")},
		{"index", func(*format.Inode) {}, itemMap{format.KeyMetaSeq(50, leakIno): {}}},
		{"orphan", func(*format.Inode) {}, itemMap{format.KeyOrphan(leakIno): {}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := whole.clone(t)
			v.leak(c.change, c.more)
			if r := v.run(); r.ExitCode() != check.ExitErrors || len(r.Plan.Inodes) != 0 {
				t.Errorf("plan %v, findings %v", r.Plan.Inodes, r.Findings)
			}
		})
	}
}

// The plan deletes nothing while metadata blocks may have two owners.
func TestLeakedInodeKept(t *testing.T) {
	v := rich(t, 2)
	v.leak(func(*format.Inode) {}, nil)
	s := v.super()
	key := format.KeyFreeOrder(format.Blkno(s.TotalDataBlocks-5), 2)
	v.insert(func(s *format.Super) *format.BtreeRoot { return &s.DataAlloc.Root }, key, nil)
	v.insert(func(s *format.Super) *format.BtreeRoot { return &s.FSRoot }, key, nil)
	if r := v.run(); len(r.Plan.Inodes) != 0 || len(r.Plan.Kept) == 0 {
		t.Errorf("plan %+v", r.Plan)
	}
}
