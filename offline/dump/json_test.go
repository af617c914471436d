// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package dump_test

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"scoutfs/format"
	"scoutfs/offline/dump"
	"scoutfs/tests/rig/testenv"
)

// line has the fields that all lines have.
type line struct {
	Structure, Of string
	Blkno         uint64
	Key, Type     string
	Message       string
	Value         map[string]any
}

// jsonLines prints a volume as JSON, every line of which must be an object.
func (v *volume) jsonLines() (lines []line, err error) {
	v.t.Helper()
	text, err := v.print(dump.Options{JSON: true})
	for i, s := range strings.Split(strings.TrimSuffix(text, "\n"), "\n") {
		var l line
		if jerr := json.Unmarshal([]byte(s), &l); jerr != nil || l.Structure == "" {
			v.t.Fatalf("line %d: %v: %.200q", i+1, jerr, s)
		}
		lines = append(lines, l)
	}
	return lines, err
}

// TestJSON looks for each structure, with an exact line for those that scripts read most.
func TestJSON(t *testing.T) {
	v := newVolume(t)
	v.fill()
	lines, err := v.jsonLines()
	if err != nil {
		t.Error(err)
	}
	found := map[string]int{}
	for _, l := range lines {
		found[strings.TrimPrefix(l.Structure+" "+l.Type, "item ")]++
	}
	for _, want := range []string{
		"super ", "quorum ", "btree_block ", "alloc_list_block ", "srch_parent ", "srch_block ", "bloom ",
		"mounted_client", "free_extent",
		"log_trees", "srch_file", "srch_compact", "merge_status", "merge_range", "merge_request",
		"merge_complete", "merge_freeing",
		"inode", "xattr", "dirent", "symlink", "extent", "index", "orphan", "quota_rule", "totl",
		"xattr_index", "deletion",
	} {
		if found[want] == 0 {
			t.Errorf("no line of a %s in %v", want, found)
		}
	}
	text, _ := v.print(dump.Options{JSON: true})
	for _, want := range []string{
		`{"structure":"item","of":"fs_root","blkno":900,"key":"16.1024.12.5.6.0","seq":0,"deletion":false,"type":"dirent","value":{"ino":1025,"hash":5,"pos":6,"type":4,"name":"na\"me"}}` + "\n",
		`"of":"log_trees 0000000000000007.1 bloom","blkno":905,"value":{"hdr":{`,
		`"inode_count_delta":-3,`,
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %s in the text", want)
		}
	}
	plain, err := v.print(dump.Options{})
	v.wants(plain, err, "bloom blkno 905\n", "  total_set 1\n")
}

// fill gives the volume one of each structure that a new one does not have.
func (v *volume) fill() {
	value := func(b []byte) []byte { return bytes.Clone(b) }
	list := func(blkno format.Blkno) format.AllocList {
		return format.AllocList{TotalNr: 1, FirstNr: 1, Ref: v.putLarge(blkno, format.MagicAllocList, func(b []byte) {
			copy(b, format.Bytes(&format.AllocListBlock{Nr: 1, Blknos: [format.AllocListNr]uint64{1000}}))
		})}
	}
	file := func(blkno format.Blkno) format.SrchFile {
		leaf := v.putLarge(blkno, format.MagicSrchBlock, func(b []byte) {
			copy(b, format.Bytes(&format.SrchBlock{EntryNr: 1, EntryBytes: 3}))
			copy(b[format.SrchHdrSize:], []byte{1, 0, 2})
		})
		parent := v.putLarge(blkno+1, format.MagicSrchParent, func(b []byte) { copy(b[32:], format.Bytes(&leaf)) })
		return format.SrchFile{Ref: parent, Height: 2, Blocks: 1, Entries: 1}
	}
	tree := func(ref format.BlockRef) format.BtreeRoot { return format.BtreeRoot{Ref: ref, Height: 1} }
	fs := func(blkno format.Blkno) format.BtreeRoot {
		return tree(v.putTree(blkno, 0, kv{key: format.KeyMetaSeq(3, 1024)}))
	}
	s := &v.super
	s.FSRoot = tree(v.putTree(900, 0,
		kv{key: format.KeyMetaSeq(3, 1024)},
		kv{key: format.Key{Zone: format.ZoneOrphan, Type: format.TypeOrphan, Second: 1026}},
		kv{format.Key{Zone: format.ZoneQuota, Type: format.TypeQuota}, value(format.Bytes(&format.QuotaRule{}))},
		kv{format.KeyTotl(1, 2, 3), value(format.Bytes(&format.Totl{Total: 5}))},
		kv{key: format.KeyXattrIndex(1, 2, 1024, 3)},
		kv{format.KeyInode(1024), value(format.Bytes(&format.Inode{Size: 4}))},
		kv{
			format.Key{Zone: format.ZoneFS, First: 1024, Type: format.TypeXattr},
			append([]byte{1, 0, 1, 0, 0, 0, 0, 0}, "nv"...),
		},
		kv{
			format.KeyDirent(1024, 5, 6), format.AppendDirent(nil,
				format.DirentHdr{Ino: 1025, Hash: 5, Pos: 6, Type: format.DirentReg}, "na\"me"),
		},
		kv{format.Key{Zone: format.ZoneFS, First: 1024, Type: format.TypeSymlink}, []byte("target\x00")},
		kv{
			format.Key{Zone: format.ZoneFS, First: 1024, Type: format.TypeExtent, Second: 1, Third: 1},
			value(format.Bytes(&format.Extent{Blkno: 64})),
		},
	))
	lt := format.LogTrees{Rid: 7, Nr: 1, InodeCountDelta: ^uint64(2), SrchFile: file(910), MetaAvail: list(920)}
	lt.ItemRoot = tree(v.putTree(904, 0, kv{format.KeyMetaSeq(4, 1024), []byte{}}))
	lt.BloomRef = v.putLarge(905, format.MagicBloom, func(b []byte) { b[32], b[40] = 1, 1 })
	s.LogsRoot = tree(v.putTree(901, 0, kv{format.KeyLogTrees(7, 1), value(format.Bytes(&lt))}))
	client := format.MountedClient{}
	s.MountedClients = tree(v.putTree(902, 0, kv{format.KeyMountedClient(7), value(format.Bytes(&client))}))
	f, c := file(912), format.SrchCompact{ID: 4, MetaAvail: list(921), Out: file(914)}
	s.SrchRoot = tree(v.putTree(903, 0, kv{format.KeySrchLog(f.Ref.Blkno), value(format.Bytes(&f))},
		kv{format.Key{Zone: format.ZoneSrch, Type: format.TypeSrchPend, Second: 4}, value(format.Bytes(&c))}))
	s.LogMerge = tree(v.putTree(906, 0,
		kv{format.Key{Zone: format.ZoneMergeStatus}, value(format.Bytes(&format.MergeStatus{Seq: 5}))},
		kv{format.Key{Zone: format.ZoneMergeRange}, value(format.Bytes(&format.MergeRange{}))},
		kv{format.Key{Zone: format.ZoneMergeRequest}, value(format.Bytes(&format.MergeRequest{MetaAvail: list(922)}))},
		kv{
			format.Key{Zone: format.ZoneMergeComplete},
			value(format.Bytes(&format.MergeComplete{MetaAvail: list(923), Root: fs(924)})),
		},
		kv{format.Key{Zone: format.ZoneMergeFreeing}, value(format.Bytes(&format.MergeFreeing{Root: fs(925)}))}))
	v.putSuper()
}

// TestJSONDamage prints a volume with random damage: it ends, all lines are objects, and there is
// a fault for everything that the text calls corrupt.
func TestJSONDamage(t *testing.T) {
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	whole := newVolume(t)
	whole.fill()
	for range testenv.Bulk(100) {
		v := *whole
		v.meta = whole.meta.Clone()
		for range 1 + rng.IntN(4) {
			v.meta.Corrupt(int64(900+rng.IntN(26))<<format.LargeShift+int64(rng.IntN(2048)), 1+rng.IntN(8))
		}
		lines, err := v.jsonLines()
		faults := 0
		for _, l := range lines {
			if l.Structure == "fault" {
				faults++
			}
		}
		if (err != nil) != (faults > 0) {
			t.Errorf("%d faults, error %v", faults, err)
		}
	}
}

// Two structures that start with the same block: it is printed once.
func TestSharedRoot(t *testing.T) {
	v := newVolume(t)
	v.fill()
	v.super.SrchRoot = v.super.MountedClients
	v.putSuper()
	text, err := v.print(dump.Options{})
	if err == nil || !strings.Contains(text, "srch_root starts with a block that another structure started with") {
		t.Errorf("error %v", err)
	}
}
