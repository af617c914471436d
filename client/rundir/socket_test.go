// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/host/hostdir"
)

// A daemon takes over the socket of its previous program, and removes those of daemons without a
// record. The path may be longer than the address of a socket.
func TestSockets(t *testing.T) {
	run := Dir(filepath.Join(t.TempDir(), strings.Repeat("long", 30)))
	if _, err := run.Add("other", "data", "/mnt/other", mountstate.MountOptions{}); err != nil {
		t.Fatal(err)
	}
	var last *hostdir.Listener
	for _, id := range []string{"killed", "other", "own", "own"} {
		l, err := run.Listen(Upgrades, id)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		last = l
	}
	expect := func(s Service, id string, want error) {
		t.Helper()
		socket, err := run.Dial(s, id)
		if err == nil {
			socket.Close()
		}
		if !errors.Is(err, want) {
			t.Errorf("service %s of the daemon %s: %v, want %v", s, id, err, want)
		}
	}
	expect(Upgrades, "killed", syscall.ENOENT)
	expect(Upgrades, "other", nil)
	expect(Upgrades, "own", nil)
	expect(Blocks, "own", syscall.ENOENT)
	last.Close()
	expect(Upgrades, "own", syscall.ENOENT)
}
