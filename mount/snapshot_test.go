// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/volume"
)

// snapshotOptions are those of a mount on a host without a network, where some devices are
// read-only.
func (v *vol) snapshotOptions(readOnly ...string) mount.Options {
	o := v.options(0)
	o.ReadOnly, o.RegistryDir = true, filepath.Join(v.dir, "unused")
	noNetwork := func() error {
		v.t.Error("the mount of a snapshot uses the network")
		return syscall.ENETDOWN
	}
	o.Host = mount.Host{
		Open: func(path string, o block.OpenOptions) (mount.Device, error) {
			if !o.ReadOnly && slices.Contains(readOnly, path) {
				return nil, syscall.EROFS
			}
			return block.Open(path, o)
		},
		Dial:         func(context.Context, netip.AddrPort) (net.Conn, error) { return nil, noNetwork() },
		Listen:       func(netip.AddrPort) (net.Listener, error) { return nil, noNetwork() },
		ListenPacket: func(netip.AddrPort) (net.PacketConn, error) { return nil, noNetwork() },
	}
	return o
}

func TestSnapshot(t *testing.T) {
	t.Parallel()
	v, root := newVol(t, 1), &volume.Caller{}
	refused := func(o mount.Options, want string) {
		t.Helper()
		if _, err := v.tryOpen(o); !errors.Is(err, syscall.EROFS) || !strings.Contains(err.Error(), want) {
			t.Fatalf("%v; want %q", err, want)
		}
	}
	o := v.snapshotOptions(v.meta, v.data)
	live := v.open(v.options(0))
	dir, err := live.Volume().Mkdir(root, format.RootIno, "d", 0o755)
	must(t, err)
	refused(o, "not unmounted cleanly")
	v.close(live)
	refused(v.snapshotOptions(v.meta), v.data+" is writable")
	refused(v.snapshotOptions(v.data), v.meta+" is writable")
	o.ReadOnly = false
	refused(o, "-o ro")
	o.ReadOnly = true

	m := v.open(o)
	if got, err := m.Volume().Lookup(root, format.RootIno, "d"); err != nil || got.Ino != dir.Ino {
		t.Errorf("lookup: inode %d, %v", got.Ino, err)
	}
	_, err = m.Volume().Mkdir(root, format.RootIno, "e", 0o755)
	for what, err := range map[string]error{
		"mkdir": err, "resize": m.Resize(t.Context(), format.NetResize{}),
		"volume option": m.Status().Find("sysfs/volume_options/data_alloc_zone_blocks").Write([]byte("\n")),
	} {
		if !errors.Is(err, syscall.EROFS) {
			t.Errorf("%s: %v", what, err)
		}
	}
	must(t, m.Commit(t.Context()))
	if s := m.Vitals(); !s.Cluster.Snapshot || s.Space == nil || s.Space.Inodes != 2 || len(s.Mounts) != 1 {
		t.Errorf("vitals: %+v", s)
	}
	v.close(m)
	if _, err := os.Stat(o.RegistryDir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the registry was used: %v", err)
	}

	// The devices turn out to be a second path to a volume that is mounted again.
	m = v.open(o)
	v.close(v.open(v.options(0)))
	select {
	case <-m.Fenced():
	case <-time.After(waitAll):
		t.Fatal("the mount does not notice that its volume has changed")
	}
	if _, err := m.Volume().Lookup(root, format.RootIno, "d"); err == nil {
		t.Error("the mount still reads")
	}
	v.check()
}
