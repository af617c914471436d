// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package nfsd

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err := errors.Join(err, os.WriteFile(path, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}

func TestReadExports(t *testing.T) {
	path := filepath.Join(t.TempDir(), "etab")
	write(t, path, "# Path Client(Flags) # IPs\n/a\\040b\\303\\244\t*(rw,async,mountpoint=/a)\n/c\t[::1]/64(ro)\n")
	got, err := ReadExports(path)
	want := []Export{{"/a bä", []string{"rw", "async", "mountpoint=/a"}}, {"/c", []string{"ro"}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %q, %v", got, err)
	}
	if e := got[0]; !e.Has("async") || !e.Has("mountpoint") || e.Has("sync") || e.Has("mount") {
		t.Errorf("the options of %q are misread", e)
	}
}

func TestOnlyLapsedHoldersAreExpired(t *testing.T) {
	const (
		lock   = `- 0x01ab: { type: lock, superblock: "00:12c:7", filename: "f", owner: "lock id:" }` + "\n"
		open   = `- 0x01ac: { type: open, access: rw, deny: --, superblock: "00:12c:7", filename: "f" }` + "\n"
		beside = `- 0x01ad: { type: lock, superblock: "00:12c0:7", filename: "f", owner: "lock id:" }` + "\n"
	)
	dir := t.TempDir()
	for name, c := range map[string]struct{ status, states string }{
		"dead holder": {"courtesy", open + lock},
		"live holder": {"confirmed", open + lock},
		"dead reader": {"courtesy", open},
		"dead beside": {"courtesy", open + beside},
	} {
		write(t, filepath.Join(dir, name, "info"), "address: \"10.0.0.9:700\"\nstatus: "+c.status+
			"\nname: \"status: courtesy\"\n")
		write(t, filepath.Join(dir, name, "states"), c.states)
	}
	want := Client(filepath.Join(dir, "dead holder"))
	if got := LapsedHolders(dir, 0, 300); !slices.Equal(got, []Client{want}) || want.Address() != "10.0.0.9:700" {
		t.Fatalf("got %q at %q", got, want.Address())
	}
	if err := want.Expire(); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(filepath.Join(string(want), "ctl")); string(b) != "expire\n" {
		t.Errorf("the server got %q, %v", b, err)
	}
	if err := Client(filepath.Join(dir, "gone")).Expire(); err == nil {
		t.Error("a failure is not reported")
	}
}
