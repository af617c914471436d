// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block_test

import (
	"errors"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"scoutfs/base/invariants"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
	"scoutfs/tests/rig/simdisk"
)

// newSupers are the devices M and D of an empty volume.
func newSupers(t *testing.T, fsid uint64) (meta, data *simdisk.Disk) {
	t.Helper()
	meta, data = simdisk.New(256<<20, simdisk.Options{Name: "M"}), simdisk.New(1<<30, simdisk.Options{Name: "D"})
	_, err := mkfs.Format(meta, data, mkfs.Options{
		Slots: map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:53000")}, AllowSmall: true, Fsid: fsid,
	})
	if err != nil {
		t.Fatal(err)
	}
	return meta, data
}

func changeSuper(t *testing.T, d block.Device, fn func(s *format.Super)) {
	t.Helper()
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(d, buf, block.SuperOff); err != nil {
		t.Fatal(err)
	}
	s, _ := format.Load[format.Super](buf)
	fn(&s)
	if err := block.WriteSuper(d, &s); err != nil {
		t.Fatal(err)
	}
}

// TestReadSupers is about what concerns both devices; TestRefused of package mount has the
// faults of one.
func TestReadSupers(t *testing.T) {
	meta, data := newSupers(t, 7)
	_, other := newSupers(t, 8)
	short := func(d *simdisk.Disk, size int64) block.Device { return &resized{d, size} }
	for _, v := range []struct {
		meta, data block.Device
		want       string // in the error; empty: none
	}{
		{meta, data, ""},
		{meta, nil, ""},
		{data, meta, "devices are swapped: D is the data device and M the metadata device of a volume"},
		{data, nil, "D is the data device of a volume, not a metadata device"},
		{data, data, "D is the data device of a volume, not a metadata device"},
		{meta, meta, "M is the metadata device of a volume, not a data device"},
		{meta, other, "metadata device M (fsid 0000000000000007) and data device D (fsid 0000000000000008) belong to " +
			"different volumes"},
		{short(meta, 256<<20-1), nil, "metadata device M has 4095 blocks of 64 KiB, its super block says 4096: " +
			"it was truncated or is not the whole device (if the volume has grown, rescan the device on this host)"},
		{meta, short(data, 1<<30-1), "data device D has 262143 blocks of 4 KiB, its super block says 262144: " +
			"it was truncated or is not the whole device (if the volume has grown, rescan the device on this host)"},
		{meta, short(data, 4096), "data device D is too small to be a ScoutFS device"},
	} {
		m, d, err := block.ReadSupers(v.meta, v.data)
		switch {
		case v.want == "":
			if err != nil || !m.IsMeta() || (d == nil) != (v.data == nil) {
				t.Errorf("%v %v %v", m, d, err)
			}
		case err == nil || err.Error() != v.want || !errors.Is(err, syscall.EINVAL):
			t.Errorf("got  %v\nwant %s", err, v.want)
		}
	}
	changeSuper(t, data, func(s *format.Super) { s.FmtVers = 1 })
	if m, d, err := block.ReadSupers(meta, data); err != nil || m.FmtVers != 2 || d.FmtVers != 1 {
		t.Errorf("different format versions: %v", err)
	}
}

// resized is a device of another size.
type resized struct {
	block.Device
	size int64
}

func (d *resized) Size() int64 { return d.size }

// TestReadDamagedSuper: what the super refers to keeps a volume from being used, not from
// being repaired.
func TestReadDamagedSuper(t *testing.T) {
	meta, data := newSupers(t, 7)
	changeSuper(t, meta, func(s *format.Super) { s.ServerMetaAvail[0].TotalNr = 1 })
	if s, err := block.ReadSuper(meta); err != nil || s.ServerMetaAvail[0].TotalNr != 1 {
		t.Error(err)
	}
	_, _, err := block.ReadSupers(meta, data)
	_, errUsed := block.NewCache(meta, block.CacheOptions{Fsid: 7}).ReadSuper()
	for _, err := range []error{err, errUsed} {
		if !errors.Is(err, syscall.EIO) ||
			!strings.Contains(err.Error(), "server_meta_avail[0]: 1024 entries in the first block of 1 in all") {
			t.Error(err)
		}
	}
}

// torn is a device with blocks that another program is just writing.
type torn struct {
	block.Device
	reads int // that are torn
}

func (d *torn) Do(ops []block.Op) error {
	err := d.Device.Do(ops)
	if d.reads > 0 {
		d.reads--
		ops[0].Buf[4000]++
	}
	return err
}

func TestTornSuper(t *testing.T) {
	meta, _ := newSupers(t, 7)
	if _, err := block.ReadSuper(&torn{meta, 4}); err != nil {
		t.Error(err)
	}
	if _, err := block.ReadSuper(&torn{meta, 5}); !errors.Is(err, syscall.EIO) ||
		!strings.Contains(err.Error(), "super block of metadata device M is corrupt: crc ") {
		t.Error(err)
	}
}

// TestCacheReadSuper: searches read the super often.
func TestCacheReadSuper(t *testing.T) {
	meta, data := newSupers(t, 7)
	c := block.NewCache(meta, block.CacheOptions{Fsid: 7})
	if _, err := c.ReadSuper(); err != nil {
		t.Fatal(err)
	}
	if n := testing.AllocsPerRun(100, func() { _, _ = c.ReadSuper() }); n > 1 && !invariants.Enabled {
		t.Errorf("%v allocations", n)
	}
	for _, c := range []*block.Cache{
		block.NewCache(meta, block.CacheOptions{Fsid: 8}), block.NewCache(data, block.CacheOptions{Fsid: 7}),
	} {
		if _, err := c.ReadSuper(); !errors.Is(err, syscall.EIO) {
			t.Errorf("of another volume, or the data device's: %v", err)
		}
	}
	changeSuper(t, meta, func(s *format.Super) { s.Hdr.Magic = 0 })
	if _, err := c.ReadSuper(); !errors.Is(err, syscall.EIO) {
		t.Errorf("overwritten while in use: %v", err)
	}
}
