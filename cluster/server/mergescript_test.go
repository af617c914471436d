// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/datadriven"

	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// TestProperty47_MergeRequestsShareNoParentBlock runs the scripts in testdata/merge. Commands:
//
//	volume [tall]            a new volume, whose fs_root has 54000 inodes if it is tall
//	start inos=(A,B,...)     a mount writes items of inodes and leaves; then a merge starts
//	get mount=N              a mount asks for work
//	done mount=N             it has merged all of its request
//	done mount=N remain=INO  it stopped before an inode
//	fail mount=N             it could not merge
//	leave mount=N
//	failover                 another server goes on
//
// The output is the answer and what the volume says about the merge then. Of keys
// only the inode is shown, with a + if the key is behind those of its items.
func TestProperty47_MergeRequestsShareNoParentBlock(t *testing.T) {
	testenv.Slow(t)
	datadriven.Walk(t, "testdata/merge", func(t *testing.T, path string) {
		s := &mergeScript{t: t}
		datadriven.RunTest(t, path, s.run)
	})
}

type mergeScript struct {
	t      *testing.T
	v      *volume
	s      *server.Server
	w      *writer
	mounts map[int]*mount
	reqs   map[int]format.MergeRequest
	seqs   map[uint64]int // numbers of requests in the order of their appearance
}

func (s *mergeScript) run(t *testing.T, d *datadriven.TestData) string {
	s.t = t
	out := ""
	switch d.Cmd {
	case "volume":
		s.volume(d.HasArg("tall"))
	case "start":
		s.start(d)
	case "get":
		out = s.get(s.mount(d))
	case "done", "fail":
		out = s.complete(d)
	case "leave":
		must(t, s.mounts[s.mount(d)].l.Farewell(t.Context()))
	case "failover":
		s.s.Stop()
		s.s = s.v.start()
		for _, m := range s.mounts {
			m.reconnect(s.s)
		}
	default:
		t.Fatalf("%s: unknown command %q", d.Pos, d.Cmd)
	}
	return out + s.state()
}

func (s *mergeScript) volume(tall bool) {
	s.v = newVolumeOf(s.t, 1, 2*metaBlocks, dataBlocks)
	s.s = s.v.start()
	s.w = newWriter(s.v, 1, 54000)
	if tall {
		s.w.tall(s.s)
	}
	s.mounts, s.reqs, s.seqs = map[int]*mount{}, map[int]format.MergeRequest{}, map[uint64]int{}
	for i, m := range s.v.workers(s.s, 3) {
		s.mounts[i+1] = m
	}
}

func (s *mergeScript) start(d *datadriven.TestData) {
	var inos []uint64
	for _, a := range d.CmdArgs {
		for i := range a.Vals {
			var ino uint64
			a.Scan(s.t, i, &ino)
			inos = append(inos, ino)
		}
	}
	rid := format.Rid(100 + s.s.Seq())
	must(s.t, s.s.AddLogTrees(s.t.Context(), []format.Rid{rid}, func(seq uint64) (items []btree.Item) {
		for _, ino := range inos {
			items = append(items, btree.Item{Key: s.w.key(ino), Seq: seq, Val: []byte("new")})
		}
		s.w.wrote(items)
		return items
	}, fillBloom))
	must(s.t, s.s.StartMerge(s.t.Context()))
}

func (s *mergeScript) mount(d *datadriven.TestData) (n int) {
	d.ScanArgs(s.t, "mount", &n)
	return n
}

func (s *mergeScript) get(n int) string {
	req, err := s.mounts[n].l.GetLogMerge(s.t.Context())
	if errors.Is(err, syscall.ENOENT) {
		return "no work\n"
	}
	must(s.t, err)
	s.reqs[n] = req
	if s.seqs[req.Seq] == 0 {
		s.seqs[req.Seq] = len(s.seqs) + 1
	}
	part := "all of fs_root"
	if req.Flags&format.MergeRequestSubtree != 0 {
		part = "a part of fs_root"
	}
	return fmt.Sprintf("mount %d gets request %d: %s to %s, %s, %d blocks\n",
		n, s.seqs[req.Seq], keyName(&req.Start), keyName(&req.End), part, req.MetaAvail.TotalNr)
}

func (s *mergeScript) complete(d *datadriven.TestData) string {
	n := s.mount(d)
	req, ok := s.reqs[n]
	if !ok {
		s.t.Fatalf("%s: mount %d has no request", d.Pos, n)
	}
	delete(s.reqs, n) // its blocks are not the mount's any more
	end := req.End
	if d.HasArg("remain") {
		var ino uint64
		d.ScanArgs(s.t, "remain", &ino)
		req.End = s.w.key(ino).Dec()
	}
	comp, err := s.mounts[n].merge(&req, nil, 0)
	must(s.t, err)
	if d.HasArg("remain") {
		comp.Flags, comp.Remain, comp.End = format.MergeCompleteRemain, req.End.Inc(), end
	}
	if d.Cmd == "fail" {
		comp = format.MergeComplete{
			Start: req.Start, End: req.End, Rid: req.Rid, Seq: req.Seq, Flags: format.MergeCompleteError,
		}
	}
	must(s.t, s.mounts[n].l.CommitLogMerge(s.t.Context(), &comp))
	return ""
}

// state is what the volume says about the merge.
func (s *mergeScript) state() string {
	sup := s.v.checkMerge(s.w.want)
	c, out := s.v.newCache(), new(strings.Builder)
	var from format.Key
	must(s.t, btree.Walk(c, &sup.LogMerge, &from, &format.KeyMax, func(it *btree.Item) error {
		switch it.Key.Zone {
		case format.ZoneMergeStatus:
			st, _ := format.Load[format.MergeStatus](it.Val)
			fmt.Fprintf(out, "merge: %d requests, %d completions, next from %s\n", st.NrRequests, st.NrComplete,
				keyName(&st.NextRangeKey))
		case format.ZoneMergeRange:
			r, _ := format.Load[format.MergeRange](it.Val)
			fmt.Fprintf(out, "  to do %s to %s\n", keyName(&r.Start), keyName(&r.End))
		case format.ZoneMergeRequest:
			r, _ := format.Load[format.MergeRequest](it.Val)
			fmt.Fprintf(out, "  mount %d merges %s to %s\n", r.Rid, keyName(&r.Start), keyName(&r.End))
		case format.ZoneMergeComplete:
			r, _ := format.Load[format.MergeComplete](it.Val)
			fmt.Fprintf(out, "  merged %s to %s", keyName(&r.Start), keyName(&r.End))
			if r.Flags&format.MergeCompleteRemain != 0 {
				fmt.Fprintf(out, " up to %s", keyName(&r.Remain))
			}
			fmt.Fprintln(out)
		}
		return nil
	}))
	if out.Len() == 0 || sup.LogMerge.Height == 0 {
		return "no merge\n"
	}
	return out.String()
}

// keyName is the inode of a key, which are those of xattr items here.
func keyName(k *format.Key) string {
	switch own := itemKey(k.First); {
	case *k == format.Key{}:
		return "the first"
	case *k == format.KeyMax:
		return "the last"
	case own.Less(k):
		return fmt.Sprintf("%d+", k.First)
	default:
		return fmt.Sprint(k.First)
	}
}
