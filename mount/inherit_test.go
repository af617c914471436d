// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"context"
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"scoutfs/cluster/rpc"
	"scoutfs/mount"
	"scoutfs/volume"
)

// TestInheritedOpenFails: the cluster knows an inherited mount even before its new program has
// reached a server. If that program gives up, the next mount still finds the proof of its death.
func TestInheritedOpenFails(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	o := v.options(0)
	m := v.open(o)
	mkfile(t, m, "kept")
	must(t, m.Volume().Fsync(&root, 1))
	m.Abort() // in place of the exec

	device := func(path string) int {
		fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_CLOEXEC, 0)
		must(t, err)
		return fd
	}
	inherited := o
	inherited.Inherit = &mount.State{
		Rid: m.Rid(), Meta: device(v.meta), Data: device(v.data), Live: []byte("{}"),
		Session: new(rpc.Session), Volume: new(volume.State),
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := mount.Open(ctx, inherited); !errors.Is(err, syscall.EINTR) {
		t.Fatalf("an open that is cancelled: %v", err)
	}
	if entries, _ := filepath.Glob(filepath.Join(o.RegistryDir, "*", hex(uint64(m.Rid())))); len(entries) != 1 {
		t.Fatalf("the registry has these entries of the mount: %q", entries)
	}
	m = v.open(o)
	if d := cmp.Diff([]string{"kept"}, names(t, m)); d != "" {
		t.Error(d)
	}
	v.close(m)
}
