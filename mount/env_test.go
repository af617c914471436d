// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"scoutfs/block"
	"scoutfs/mount"
	"scoutfs/offline/check/checktest"
	"scoutfs/offline/mkfs"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

// waitAll limits every wait of a test. Only a hang reaches it.
const waitAll = testenv.Patience

// vol is a volume in two sparse files.
type vol struct {
	t          *testing.T
	dir        string
	meta, data string
	registry   string
	addrs      []netip.AddrPort
}

// newVol makes a volume with n slots on free ports of the loopback interface.
func newVol(t *testing.T, n int) *vol {
	t.Helper()
	dir := t.TempDir()
	v := &vol{
		t: t, dir: dir, meta: filepath.Join(dir, "meta"), data: filepath.Join(dir, "data"),
		registry: filepath.Join(dir, "registry"),
	}
	slots := make(map[int]netip.AddrPort)
	for i := range n {
		v.addrs = append(v.addrs, testenv.FreePort(t))
		slots[i] = v.addrs[i]
	}
	v.sparse(v.meta, 16<<30)
	v.sparse(v.data, 16<<30)
	v.format(v.meta, v.data, mkfs.Options{Slots: slots, AllowSmall: true})
	return v
}

func (v *vol) sparse(path string, size int64) {
	v.t.Helper()
	f, err := os.Create(path)
	if err != nil {
		v.t.Fatal(err)
	}
	if err := f.Truncate(size); err != nil {
		v.t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		v.t.Fatal(err)
	}
}

func (v *vol) format(meta, data string, o mkfs.Options) {
	v.t.Helper()
	m, err := block.Open(meta, block.OpenOptions{})
	if err != nil {
		v.t.Fatal(err)
	}
	d, err := block.Open(data, block.OpenOptions{})
	if err != nil {
		v.t.Fatal(err)
	}
	if _, err := mkfs.Format(m, d, o); err != nil {
		v.t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		v.t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		v.t.Fatal(err)
	}
}

// options are those of a mount of v; slot may be mountstate.NoSlot.
func (v *vol) options(slot int) mount.Options {
	o := mount.DefaultOptions()
	o.MetadevPath, o.QuorumSlot = v.meta, slot
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("slot", slot)
	}
	return mount.Options{Device: v.data, MountOptions: o, RegistryDir: v.registry, Log: log}
}

func (v *vol) tryOpen(o mount.Options) (*mount.Mount, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitAll)
	defer cancel()
	return mount.Open(ctx, o)
}

func (v *vol) open(o mount.Options) *mount.Mount {
	v.t.Helper()
	m, err := v.tryOpen(o)
	if err != nil {
		v.t.Fatal(err)
	}
	v.t.Cleanup(m.Abort) // a no-op after Close
	return m
}

// openMembers opens the first n slots at the same time, since a majority must be
// there.
func (v *vol) openMembers(n int) []*mount.Mount {
	v.t.Helper()
	members := make([]*mount.Mount, n)
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range members {
		wg.Go(func() { members[i], errs[i] = v.tryOpen(v.options(i)) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		v.t.Fatal(err)
	}
	return members
}

func (v *vol) close(m *mount.Mount) {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitAll)
	defer cancel()
	if err := m.Close(ctx); err != nil {
		v.t.Error(err)
	}
}

// check runs the offline checker.
func (v *vol) check() {
	v.t.Helper()
	devs := make([]block.Device, 2)
	for i, path := range []string{v.meta, v.data} {
		d, err := block.Open(path, block.OpenOptions{})
		must(v.t, err)
		defer func() { must(v.t, d.Close()) }()
		devs[i] = d
	}
	checktest.Verify(v.t, devs[0], devs[1])
}

var root volume.Caller

// mkfile creates a file in the root directory.
func mkfile(t *testing.T, m *mount.Mount, name string) {
	t.Helper()
	a, err := m.Volume().Create(&root, 1, name, 0o644)
	if err != nil {
		t.Fatalf("create %s: %v", name, err)
	}
	m.Volume().Forget(a.Ino, 1)
}

// names lists the root directory.
func names(t *testing.T, m *mount.Mount) (list []string) {
	t.Helper()
	err := m.Volume().ReadDir(&root, 1, 2, func(e *volume.DirEntry) bool {
		list = append(list, string(e.Name))
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}
