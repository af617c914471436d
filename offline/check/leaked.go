// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"scoutfs/format"
)

// leaked checks the index items of the current inode, rule 32, and reports whether the inode is a
// leaked one. When two mounts of the original create the same name at the same moment, the second
// one leaves its inode item behind. Such an inode has no entry, no other item and no contents,
// and the volume's count of inodes does not include it.
func (f *fsCheck) leaked() bool {
	n := &f.cur
	var metas, datas []indexItem // both are empty unless exact
	if f.c.exact {
		metas, datas = f.metaSeqs.upTo(n.ino, f.lostIndex("meta_seq")), f.dataSeqs.upTo(n.ino, f.lostIndex("data_seq"))
	}
	if len(metas)+len(datas) == 0 && n.bare() {
		f.inodes--
		f.leaks = append(f.leaks, n.ino)
		return true
	}
	if f.c.exact {
		f.checkIndex("meta_seq", n.in.MetaSeq, true, metas)
		f.checkIndex("data_seq", n.in.DataSeq, n.is(modeReg), datas)
		return false
	}
	f.c.sum.toggle(sideMetaSeq, n.ino, n.in.MetaSeq, 0, 0)
	if n.is(modeReg) {
		f.c.sum.toggle(sideDataSeq, n.ino, n.in.DataSeq, 0, 0)
	}
	return false
}

// bare reports whether an inode looks like a leaked one, without its index items. The digests
// assume that there are none: if there are, the sums differ, and the volume is read exactly.
func (n *inodeCheck) bare() bool {
	in := &n.in
	contents := in.Size | in.DataVersion | in.OnlineBlocks | in.OfflineBlocks | in.NextXattrID
	return in.Nlink == 1 && contents == 0 && in.Flags == 0 && !n.more && !n.orphan && n.ino != format.RootIno
}

// checkIndex checks an inode's items of one index.
func (f *fsCheck) checkIndex(field string, seq uint64, want bool, items []indexItem) {
	key := format.KeyInode(f.cur.ino)
	at := place{ino: f.cur.ino, key: &key}
	found := false
	for _, x := range items {
		if want && x.seq == seq {
			found = true
			continue
		}
		f.absent(Error, 32, at, "index item at %s %d, the inode has %d", field, x.seq, seq)
	}
	if want && !found {
		f.absent(Error, 32, at, "no index item at %s %d", field, seq)
	}
}

// releaseLeaks reports leaked inodes and plans their deletion.
func (f *fsCheck) releaseLeaks() {
	for _, ino := range f.leaks {
		f.c.odd(29, place{ino: ino}, "%s", leakedInode)
	}
	f.c.report.Plan.Inodes = f.leaks
}

const leakedInode = "inode without a name: two mounts of the original made the same name at the same moment"
