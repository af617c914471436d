// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"scoutfs/format"
	"scoutfs/offline/check"
)

// TestSalvageCommand damages the only leaf of a new volume.
func TestSalvageCommand(t *testing.T) {
	meta, data := newImages(t)
	if r := scoutfs("check", "--salvage", "--yes", meta, data); r.code != 0 ||
		!strings.Contains(r.out, "salvage: no block is damaged") {
		t.Errorf("without damage: %+v", r)
	}
	f, err := os.OpenFile(meta, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("XYZW"), 2*format.LargeSize+30000); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"check"}, {"check", "--repair", "--yes"}} {
		if r := scoutfs(append(args, meta, data)...); r.code != check.ExitErrors ||
			!strings.Contains(r.out, "'scoutfs check --salvage'") || strings.Contains(r.out, "nothing to do") {
			t.Errorf("%v: %+v", args, r)
		}
	}
	for _, args := range [][]string{
		{"--without-archive"}, {"--salvage", "--archive", "/a", "--without-archive"}, {"--salvage", "--dead"},
	} {
		if r := scoutfs(append([]string{"check", meta, data}, args...)...); r.code != check.ExitUsage {
			t.Errorf("%v: %+v", args, r)
		}
	}
	if r := scoutfs("check", "--salvage", "--yes", "--archive", t.TempDir(), meta, data); r.code != check.ExitFailure ||
		!strings.Contains(r.errOut, "cannot read the archive") {
		t.Errorf("with a directory that is no destination: %+v", r)
	}
	if r := scoutfs("check", "--salvage", meta, data); r.code != check.ExitErrors ||
		!strings.Contains(r.out, "damaged: fs_root: block 2: ") || !strings.Contains(r.out, "add --yes") {
		t.Errorf("without --yes: %+v", r)
	}
	r := scoutfs("check", "--salvage", "--yes", "--json", meta, data)
	var plan struct {
		Salvage struct {
			Blocks []struct{ Block int }
			Files  []struct {
				Outcome string
				Paths   []string
			}
		}
	}
	var after struct{ Inodes int }
	d := json.NewDecoder(strings.NewReader(r.out))
	if d.Decode(&plan) != nil || d.Decode(&after) != nil || r.code != 0 || after.Inodes != 1 ||
		len(plan.Salvage.Blocks) != 1 || len(plan.Salvage.Files) != 1 || plan.Salvage.Files[0].Outcome != "changed" {
		t.Errorf("with --json: %+v", r)
	}
}
