// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"scoutfs/block"
	"scoutfs/btree"
	srv "scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/check"
)

func changeSuper(t *testing.T, meta string, fn func(s *format.Super)) {
	t.Helper()
	dev, err := block.Open(meta, block.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	if err := srv.ChangeSuper(dev, func(s *format.Super) error { fn(s); return nil }); err != nil {
		t.Fatal(err)
	}
}

// changeClient changes the item of a mount.
func changeClient(t *testing.T, meta string, fn func(tx *btree.Tx, s *format.Super, key *format.Key) error) {
	t.Helper()
	dev, err := block.Open(meta, block.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	v, err := srv.OpenOffline(dev)
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	key := format.KeyMountedClient(9)
	if err := v.Commit(func(tx *btree.Tx, s *format.Super) error { return fn(tx, s, &key) }); err != nil {
		t.Fatal(err)
	}
}

func TestRepairCommand(t *testing.T) {
	meta, data := newImages(t)
	if r := scoutfs("check", "--json", meta, data); !strings.Contains(r.out,
		`"plan":{"counters":[],"meta":[],"data":[],"quorum_slots":[],"bloom_blocks":[],"rebuild":[],"kept":[],"srch_entries":0,"leaked_inodes":[]}`) {
		t.Errorf("an empty plan: %+v", r)
	}
	if r := scoutfs("check", "--repair", meta, data); r.code != 0 ||
		!strings.Contains(r.out, "repair: nothing to do\n") {
		t.Errorf("nothing to do: %+v", r)
	}
	changeSuper(t, meta, func(s *format.Super) { s.InodeCount = 7 })
	const step = "set inode_count of inode count from 7 to 1\n"
	for range 2 { // a dry run changes nothing
		r := scoutfs("check", "--repair", meta, data)
		if r.code != check.ExitErrors || !strings.Contains(r.out, "repair: would "+step) ||
			!strings.Contains(r.out, "add --yes") {
			t.Errorf("dry run: %+v", r)
		}
	}
	if r := scoutfs("check", "--yes", meta, data); r.code != check.ExitUsage {
		t.Errorf("--yes alone: %+v", r)
	}

	changeClient(t, meta, func(tx *btree.Tx, s *format.Super, key *format.Key) error {
		return tx.Insert(&s.MountedClients, key, format.Bytes(&format.MountedClient{}))
	})
	if r := scoutfs("check", "--repair", "--yes", meta, data); r.code != check.ExitFailure ||
		!strings.Contains(r.errOut, "in use by mount 0000000000000009") {
		t.Errorf("with mounts: %+v", r)
	}
	if r := scoutfs("check", meta, data); r.code != check.ExitErrors ||
		!strings.HasPrefix(r.errOut, "these findings may be changes of a live mount: ") {
		t.Errorf("check beside a mount: %+v", r)
	}
	changeClient(t, meta, func(tx *btree.Tx, s *format.Super, key *format.Key) error {
		return tx.Delete(&s.MountedClients, key)
	})
	if r := scoutfs("check", "--repair", "--yes", meta, data); r.code != 0 ||
		!strings.Contains(r.out, "repair: "+step) || !strings.Contains(r.out, ": clean, ") {
		t.Errorf("repair: %+v", r)
	}

	changeSuper(t, meta, func(s *format.Super) { s.InodeCount = 8 })
	r := scoutfs("check", "--json", "--repair", "--yes", meta, data)
	var reports [2]struct {
		Counts check.Counts
		Plan   check.Plan
	}
	d := json.NewDecoder(strings.NewReader(r.out))
	for i := range reports {
		if err := d.Decode(&reports[i]); err != nil {
			t.Fatalf("%v: %+v", err, r)
		}
	}
	if len(reports[0].Plan.Counters) != 1 || reports[0].Counts.Errors != 1 || reports[1].Counts.Errors != 0 ||
		r.code != 0 {
		t.Errorf("--json: %+v", r)
	}
}

// TestLostDataSuper: the advice for a lost super block helps.
func TestLostDataSuper(t *testing.T) {
	meta, data := newImages(t)
	f, err := os.OpenFile(data, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 4096), block.SuperOff); err != nil {
		t.Fatal(err)
	}
	if r := scoutfs("check", "--repair", meta, data); r.code != check.ExitErrors ||
		!strings.Contains(r.out, "add --yes --data-super") {
		t.Errorf("%+v", r)
	}
	if r := scoutfs("check", "--repair", "--data-super", meta, data); r.code != check.ExitUsage {
		t.Errorf("without --yes: %+v", r)
	}
	for _, want := range []int{check.ExitClean, check.ExitFailure} { // then there is one, which stays
		if r := scoutfs("check", "--repair", "--yes", "--data-super", meta, data); r.code != want ||
			strings.Contains(r.out, "archive scrub") != (want == check.ExitClean) {
			t.Errorf("%+v, want exit code %d", r, want)
		}
	}
	if r := scoutfs("check", meta, data); r.code != check.ExitClean {
		t.Errorf("%+v", r)
	}
}

// TestLostMetaSuper: a spare that may be stale needs the user's consent.
func TestLostMetaSuper(t *testing.T) {
	meta, data := newImages(t)
	f, err := os.OpenFile(meta, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 2*4096), block.SuperOff); err != nil { // and a quorum block
		t.Fatal(err)
	}
	if r := scoutfs("check", "--repair", "--yes", meta, data); r.code != check.ExitErrors ||
		!strings.Contains(r.out, "add --yes --older-super") {
		t.Errorf("%+v", r)
	}
	if r := scoutfs("check", "--repair", "--older-super", meta, data); r.code != check.ExitUsage {
		t.Errorf("without --yes: %+v", r)
	}
	if r := scoutfs("check", "--repair", "--yes", "--older-super", meta, data); r.code != check.ExitClean {
		t.Errorf("%+v", r)
	}
}

// TestLostStartOfMetaDevice follows the advice twice, since a salvage has to renew the far spare.
func TestLostStartOfMetaDevice(t *testing.T) {
	meta, data := newImages(t)
	f, err := os.OpenFile(meta, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, repair := range []string{"--salvage", "--repair"} {
		if _, err := f.WriteAt(make([]byte, 1<<20), 0); err != nil {
			t.Fatal(err)
		}
		if r := scoutfs("check", meta, data); r.code != check.ExitErrors || !strings.Contains(r.out, "check --repair") {
			t.Errorf("%+v", r)
		}
		if r := scoutfs("check", "--repair", meta, data); !strings.Contains(r.out, "add --yes --older-super") {
			t.Errorf("%+v", r)
		}
		if r := scoutfs("check", repair, "--yes", "--older-super", meta, data); r.code != check.ExitClean {
			t.Errorf("%s: %+v", repair, r)
		}
	}
}

// TestRebuild: a damaged tree of free space takes two rounds, of one command.
func TestRebuild(t *testing.T) {
	meta, data := newImages(t)
	f, err := os.OpenFile(meta, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("damage"), 1029<<16+100); err != nil { // meta_alloc[0]
		t.Fatal(err)
	}
	const step = "empty meta_alloc[0], which is damaged, then make it anew from the rest of the volume\n"
	if r := scoutfs("check", "--repair", meta, data); r.code != check.ExitErrors ||
		!strings.Contains(r.out, "repair: would "+step) {
		t.Errorf("dry run: %+v", r)
	}
	r := scoutfs("check", "--repair", "--yes", meta, data)
	if r.code != 0 || !strings.Contains(r.out, "repair: "+step) || strings.Contains(r.out, "leak:") ||
		strings.Count(r.out, "repair: done") != 2 {
		t.Errorf("%+v", r)
	}
}
