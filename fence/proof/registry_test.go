// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"scoutfs/fence/proof"
	"scoutfs/format"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestRegistryFormat checks the words of an entry, which must survive upgrades.
func TestRegistryFormat(t *testing.T) {
	r, err := proof.OpenRegistry(t.TempDir(), 5)
	must(t, err)
	must(t, r.Add(9, proof.Entry{Meta: "/dev/a b", Data: "/x\ny", Dir: "/mnt/\"q\"", MountID: 1 << 40}))
	e, err := r.Get(9)
	must(t, err)
	if e.PID != os.Getpid() || e.StartTime == 0 || len(e.BootID) != 36 || e.Host == "" ||
		e.Meta != "/dev/a b" || e.Data != "/x\ny" || e.Dir != "/mnt/\"q\"" || e.MountID != 1<<40 {
		t.Errorf("entry %+v", e)
	}
	rids, err := r.List()
	must(t, err)
	if len(rids) != 1 || rids[0] != 9 {
		t.Errorf("List = %v", rids)
	}
	must(t, r.Remove(9))
	must(t, r.Remove(9))
	if v, _ := r.Judge(9); v != proof.Unknown {
		t.Errorf("verdict %v without an entry", v)
	}
}

type heldLock bool

func (h heldLock) Name() string { return "" }

func (h heldLock) TestRid(format.Rid) (bool, error) { return bool(h), nil }

func TestJudge(t *testing.T) {
	dir := t.TempDir()
	r, err := proof.OpenRegistry(dir, 5)
	must(t, err)
	must(t, r.Add(9, proof.Entry{}))
	path := filepath.Join(dir, "0000000000000005", "0000000000000009")
	text, err := os.ReadFile(path)
	must(t, err)
	e, err := r.Get(9)
	must(t, err)
	edit := func(old, new string) []byte { return []byte(strings.Replace(string(text), old, new, 1)) }
	tests := []struct {
		name string
		text []byte
		held heldLock
		want proof.Verdict
	}{
		{"lives", text, true, proof.Alive},
		{"lock can be had", text, false, proof.Dead},
		{"process is gone, its I/O is not", edit("start_time ", "start_time 1"), true, proof.Dying},
		{"earlier boot", edit(e.BootID, "00000000-0000-0000-0000-000000000000"), false, proof.Dead},
		{"another boot, but it lives", edit(e.BootID, "00000000-0000-0000-0000-000000000000"), true, proof.Unknown},
		{"other host", edit("host ", "host x"), false, proof.Unknown},
		{"another node of the device", append(edit("", ""), "inodes 1:2 3:4\n"...), false, proof.Unknown},
		{"torn entry", text[:20], false, proof.Unknown},
		{"nonsense", []byte("pid x\n"), false, proof.Unknown},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			must(t, os.WriteFile(path, tt.text, 0o644))
			if got, _ := r.Judge(9, heldLock(false), tt.held); got != tt.want {
				t.Errorf("verdict %v, want %v", got, tt.want)
			}
		})
	}
}
