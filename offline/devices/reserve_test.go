// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"errors"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/client/rundir"
	"scoutfs/format"
	"scoutfs/offline/check/checktest"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
)

func TestReservation(t *testing.T) { synctest.Test(t, testReservation) }

func testReservation(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	r := Reservation{RunDir: rundir.Dir(t.TempDir()), Out: &out}
	r.Meta, r.Data = twoFiles(t)
	if err := r.Enable(); !errors.Is(err, reserve.ErrUnsupported) {
		t.Errorf("plain files: %v", err)
	}

	disks, ports := map[string]*simdisk.Disk{}, map[string]*simdisk.Port{}
	for _, path := range []string{r.Meta, r.Data} {
		must(os.Truncate(path, 16<<30))
		disks[path] = simdisk.New(1<<20, simdisk.Options{})
	}
	nextHost := func() {
		for path, d := range disks {
			ports[path] = d.Port(path, simdisk.SCSI)
		}
	}
	mayWrite := func() bool {
		return ports[r.Meta].Opener("meta").Flush() == nil && ports[r.Data].Opener("data").Flush() == nil
	}
	openDisk = func(path, _ string) reserve.Disk { return ports[path] }
	defer func() { openDisk = reserve.Open }()
	nextHost()
	if err := r.Enable(); err == nil {
		t.Error("devices without a volume were reserved")
	}

	var super *format.Super
	offline := func(fn func(devs []*block.File) error) { must(WithAlone(r.RunDir, fn, r.Meta, r.Data)) }
	offline(func(devs []*block.File) (err error) {
		slots := map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:1")}
		super, err = mkfs.Format(devs[0], devs[1], mkfs.Options{Slots: slots, AllowSmall: true})
		return err
	})
	if s, _ := ports[r.Meta].State(); len(s.Keys) != 0 {
		t.Errorf("a command has registered on a disk without a reservation: %v", s)
	}
	must(r.Enable())
	nextHost()
	if mayWrite() || strings.Count(out.String(), " is reserved") != 2 {
		t.Fatalf("another host can write after:\n%s", &out)
	}
	offline(func([]*block.File) error { return nil })
	if !mayWrite() {
		t.Error("a command cannot write")
	}

	nextHost()
	meta, data, err := OpenUnused(r.Meta, r.Data)
	must(err)
	// The locks are those of a mount that was fenced, and still has writes under way.
	if err := WithAlone(r.RunDir, nil, r.Meta, r.Data); !errors.Is(err, syscall.EBUSY) || mayWrite() {
		t.Errorf("a command registers beside a mount: %v", err)
	}
	must(r.Enable()) // only lists the keys
	release, err := ForWriting(meta, data)
	must(err)
	release()
	if !mayWrite() {
		t.Error("a repair cannot write")
	}
	checktest.Verify(t, meta, data)
	markInUse(t, meta, super)
	must(errors.Join(meta.Close(), data.Close()))

	if err := r.Clear(false); !errors.Is(err, syscall.EBUSY) {
		t.Errorf("clear while another host has a mount: %v", err)
	}
	must(r.Clear(true))
	if err := r.Enable(); !errors.Is(err, syscall.EBUSY) {
		t.Errorf("reserve while another host has a mount: %v", err)
	}
	nextHost()
	if !mayWrite() {
		t.Error("the reservation is still there")
	}
}

// markInUse records that a mount has begun to use the first slot.
func markInUse(t *testing.T, meta block.Device, super *format.Super) {
	qb, err := quorum.ReadSlot(meta, super.Hdr.Fsid, 0)
	if err != nil {
		t.Fatal(err)
	}
	qb.WriteNr++
	qb.Events[format.QuorumBegin] = format.QuorumEvent{WriteNr: qb.WriteNr, Rid: 1}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	clear(buf)
	copy(buf, format.Bytes(&qb))
	format.SetChecksum(buf)
	if err := block.WriteAt(meta, buf, int64(format.QuorumBlkno)<<format.SmallShift); err != nil {
		t.Fatal(err)
	}
}
