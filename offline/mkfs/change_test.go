// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mkfs_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/offline/check/checktest"
	"scoutfs/offline/mkfs"
	"scoutfs/tests/rig/simdisk"
)

// made is a volume of the example's size. It is checked at the end.
func made(t *testing.T, vers uint64) (meta, data *simdisk.Disk) {
	t.Helper()
	meta, data = disks(exampleMeta, exampleData)
	if _, err := mkfs.Format(meta, data, exampleOptions(vers)); err != nil {
		t.Fatal(err)
	}
	return meta, data
}

func superOf(t *testing.T, d block.Device) format.Super {
	t.Helper()
	s, err := format.VerifySuper(read(t, d, format.SmallSize, format.SuperBlkno), d.Name())
	if err != nil {
		t.Fatal(err)
	}
	return *s
}

func changeSuper(t *testing.T, d block.Device, change func(s *format.Super)) {
	t.Helper()
	s := superOf(t, d)
	change(&s)
	if err := block.WriteSuper(d, &s); err != nil {
		t.Fatal(err)
	}
}

func supersOf(t *testing.T, d [2]*simdisk.Disk) [2]format.Super {
	t.Helper()
	return [2]format.Super{superOf(t, d[0]), superOf(t, d[1])}
}

// begun makes the block of a slot that of a mount that leads and has not ended.
func begun(t *testing.T, meta block.Device, slot int, rid format.Rid) {
	t.Helper()
	blkno := format.QuorumBlkno + format.Blkno(slot)
	b := read(t, meta, format.SmallSize, blkno)
	qb, _ := format.Load[format.QuorumBlock](b)
	qb.WriteNr += 2
	qb.Events[format.QuorumBegin] = format.QuorumEvent{WriteNr: qb.WriteNr - 1, Rid: rid, Term: 4}
	qb.Events[format.QuorumElect] = format.QuorumEvent{WriteNr: qb.WriteNr, Rid: rid, Term: 5}
	copy(b, format.Bytes(&qb))
	format.SetChecksum(b)
	if err := errors.Join(block.WriteAt(meta, b, int64(blkno)<<format.SmallShift), meta.Flush()); err != nil {
		t.Fatal(err)
	}
}

func slots(addrs ...string) map[int]netip.AddrPort {
	m := map[int]netip.AddrPort{}
	for i, a := range addrs {
		if a != "" {
			m[i] = netip.MustParseAddrPort(a)
		}
	}
	return m
}

// fails checks an error's number and that its line has all words.
func fails(t *testing.T, err error, want syscall.Errno, words ...string) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("error %v, want %v", err, want)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) || strings.Contains(err.Error(), "\n") {
			t.Errorf("no %q in the line %q", w, err)
		}
	}
}

func TestChangeVersion(t *testing.T) {
	meta, data := made(t, 1)
	before := [2]format.Super{superOf(t, meta), superOf(t, data)}
	s, changed, err := mkfs.ChangeVersion(meta, data, 2)
	if err != nil || !changed || s.FmtVers != 2 {
		t.Fatalf("changed %v: %v", changed, err)
	}
	for i, d := range []block.Device{meta, data} {
		now := superOf(t, d)
		if now.FmtVers != 2 {
			t.Errorf("%s has version %d", d.Name(), now.FmtVers)
		}
		now.FmtVers, now.Hdr.CRC, now.Hdr.Seq = 1, before[i].Hdr.CRC, before[i].Hdr.Seq
		if now != before[i] {
			t.Errorf("%s: more than the version was changed", d.Name())
		}
	}
	begun(t, meta, 0, 7) // a volume that has the version may be in use
	if _, changed, err = mkfs.ChangeVersion(meta, data, 2); changed || err != nil {
		t.Errorf("again: changed %v, %v", changed, err)
	}
	_, _, err = mkfs.ChangeVersion(meta, data, 1)
	fails(t, err, syscall.EPERM, "meta", "version 2", "lowered to 1")
	_, _, err = mkfs.ChangeVersion(meta, data, 3)
	fails(t, err, syscall.EINVAL, "version 3", "1-2")
	checktest.Verify(t, meta, data)
}

func TestChangeVersionWrongDevices(t *testing.T) {
	meta, data := made(t, 1)
	_, otherData := disks(exampleMeta, exampleData)
	otherMeta, _ := disks(exampleMeta, exampleData)
	o := exampleOptions(1)
	o.Fsid, o.UUID = 5, [16]byte{5}
	if _, err := mkfs.Format(otherMeta, otherData, o); err != nil {
		t.Fatal(err)
	}
	_, blank := disks(exampleMeta, exampleData)
	for _, v := range []struct {
		meta, data block.Device
		word       string
	}{
		{data, meta, "swap"}, {meta, otherData, "different volumes"}, {meta, blank, "not a ScoutFS device"},
		{meta, otherMeta, "metadata device"},
	} {
		_, _, err := mkfs.ChangeVersion(v.meta, v.data, 2)
		fails(t, err, syscall.EINVAL, v.word)
	}
	checktest.Verify(t, meta, data)
}

func TestChangeQuorum(t *testing.T) {
	meta, data := made(t, 2)
	before := superOf(t, meta)
	next := slots("", "10.0.0.1:5000", "", "", "10.0.0.2:5000")
	s, changed, err := mkfs.ChangeQuorum(meta, next, nil)
	if err != nil || !changed {
		t.Fatalf("changed %v: %v", changed, err)
	}
	now := superOf(t, meta)
	if now != *s {
		t.Error("the super that ChangeQuorum returns is not the one on the device")
	}
	got := map[int]netip.AddrPort{}
	for i := range now.Quorum.Slots {
		if a := now.Quorum.Slots[i].AddrPort(); a.IsValid() {
			got[i] = a
		}
	}
	if diff := cmp.Diff(next, got, cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b })); diff != "" ||
		now.Quorum.Version != 2 {
		t.Errorf("version %d, slots -want +got:\n%s", now.Quorum.Version, diff)
	}
	now.Quorum, now.Hdr.CRC, now.Hdr.Seq = before.Quorum, before.Hdr.CRC, before.Hdr.Seq
	if now != before {
		t.Error("more than the slots was changed")
	}
	if s, changed, err = mkfs.ChangeQuorum(meta, next, nil); changed || err != nil || s.Quorum.Version != 2 {
		t.Errorf("again: changed %v, version %d, %v", changed, s.Quorum.Version, err)
	}
	_, _, err = mkfs.ChangeQuorum(meta, slots("10.0.0.1:1", "10.0.0.1:1"), nil)
	fails(t, err, syscall.EINVAL, "same address")
	for _, slot := range []int{-1, format.QuorumSlots} {
		_, _, err = mkfs.ChangeQuorum(meta, next, []int{slot})
		fails(t, err, syscall.EINVAL, fmt.Sprintf("no quorum slot %d ", slot), "0 to 14")
	}
	_, _, err = mkfs.ChangeQuorum(data, next, nil)
	fails(t, err, syscall.EINVAL, "data device")
	checktest.Verify(t, meta, data)
}

// TestInUse: nothing is changed while a quorum slot is open, until its mount is declared dead.
func TestInUse(t *testing.T) {
	meta, data := made(t, 1)
	begun(t, meta, 1, 0x77)
	before := superOf(t, meta)
	next := slots("10.0.0.1:5000")
	_, _, errQuorum := mkfs.ChangeQuorum(meta, next, []int{0})
	_, _, errVersion := mkfs.ChangeVersion(meta, data, 2)
	_, errData := mkfs.PrepareData(meta, data, false)
	for _, err := range []error{errQuorum, errVersion, errData} {
		fails(t, err, syscall.EBUSY, "meta", "mount 0000000000000077", "slot 1", "127.0.0.1:53001", "unmount")
	}
	if superOf(t, meta) != before {
		t.Error("the volume was changed")
	}
	if _, changed, err := mkfs.ChangeQuorum(meta, next, []int{1}); !changed || err != nil {
		t.Errorf("with a dead slot: changed %v, %v", changed, err)
	}
	qb, _ := format.Load[format.QuorumBlock](read(t, meta, format.SmallSize, format.QuorumBlkno+1))
	if qb.InUse() || qb.Events[format.QuorumStop].Term < qb.Events[format.QuorumElect].Term {
		t.Errorf("the slot is still open: %+v", qb)
	}
	if _, _, err := mkfs.ChangeVersion(meta, data, 2); err != nil {
		t.Error(err)
	}
	checktest.Verify(t, meta, data)
}

// TestDamagedQuorumBlock: no mount can use the slot of a damaged block, so that the slots must
// be changed. Mounts of other slots are still found.
func TestDamagedQuorumBlock(t *testing.T) {
	meta, data := made(t, 2)
	b := read(t, meta, format.SmallSize, format.QuorumBlkno)
	b[100]++
	if err := block.WriteAt(meta, b, int64(format.QuorumBlkno)<<format.SmallShift); err != nil {
		t.Fatal(err)
	}
	used := meta.Clone()
	begun(t, used, 2, 0x77)
	next := slots("", "10.0.0.1:5000")
	_, _, err := mkfs.ChangeQuorum(used, next, nil)
	fails(t, err, syscall.EBUSY, "mount 0000000000000077 of quorum slot 2")
	if _, changed, err := mkfs.ChangeQuorum(meta, next, nil); !changed || err != nil {
		t.Errorf("changed %v, %v", changed, err)
	}
	checktest.Verify(t, meta, data)
}

// lateLock is a device whose lock is free only when a last mount has ended.
type lateLock struct {
	*simdisk.Disk
	mount func()
}

func (d lateLock) LockWhole() error { d.mount(); return nil }

// TestMountBeforeLock: commits of a mount that ends just before the lock is taken are kept.
func TestMountBeforeLock(t *testing.T) {
	meta, _ := made(t, 2)
	d := lateLock{meta, func() { changeSuper(t, meta, func(s *format.Super) { s.NextIno += 99 }) }}
	want := superOf(t, meta).NextIno + 99
	if _, _, err := mkfs.ChangeQuorum(d, slots("10.0.0.1:5000"), nil); err != nil || superOf(t, meta).NextIno != want {
		t.Errorf("%v, next_ino %d, want %d", err, superOf(t, meta).NextIno, want)
	}
}

// TestUnreadableMounts: a list of mounts that cannot be read may name some.
func TestUnreadableMounts(t *testing.T) {
	meta, _ := made(t, 2)
	changeSuper(t, meta, func(s *format.Super) {
		s.MountedClients = format.BtreeRoot{Ref: format.BlockRef{Blkno: 100, Seq: 9}, Height: 1}
	})
	if _, _, err := mkfs.ChangeQuorum(meta, slots("10.0.0.1:5000"), nil); err == nil ||
		!strings.Contains(err.Error(), "may be in use") {
		t.Errorf("error %v", err)
	}
}

func TestPrepareData(t *testing.T) {
	meta, old := made(t, 2)
	_, data := disks(exampleMeta, exampleData)
	if s, err := mkfs.CheckEmptyData(meta, nil, false); err != nil || s.IsMeta() {
		t.Error(err)
	}
	for range 2 {
		if _, err := mkfs.PrepareData(meta, data, false); err != nil {
			t.Fatal(err)
		}
		checktest.Verify(t, meta, data)
	}
	m, d := superOf(t, meta), superOf(t, data)
	want := format.Super{
		Hdr: d.Hdr, FmtVers: 2, UUID: m.UUID, Seq: m.Seq, TotalMetaBlocks: m.TotalMetaBlocks,
		TotalDataBlocks: m.TotalDataBlocks,
	}
	if d != want || d.Hdr.Fsid != m.Hdr.Fsid {
		t.Errorf("data super %+v", d)
	}
	if _, err := mkfs.PrepareData(meta, old, false); err != nil {
		t.Errorf("the old device: %v", err)
	}

	_, small := disks(exampleMeta, exampleData-4096)
	_, err := mkfs.PrepareData(meta, small, true)
	fails(t, err, syscall.EINVAL, "262143 blocks", "262144")
	other, otherData := disks(exampleData, exampleData)
	if _, err := mkfs.Format(other, otherData, exampleOptions(2)); err != nil {
		t.Fatal(err)
	}
	_, err = mkfs.PrepareData(meta, other, false)
	fails(t, err, syscall.EINVAL, "existing scoutfs superblock", "-f")
}

// TestRestoreDataSuper writes a lost super block anew, but never over a whole one.
func TestRestoreDataSuper(t *testing.T) {
	meta, data := made(t, 2)
	fails(t, mkfs.RestoreDataSuper(meta, data, mkfs.ByVolume), syscall.EINVAL, "whole super block")
	for _, lost := range []byte{0, 7} {
		if err := block.WriteAt(data, bytes.Repeat([]byte{lost}, 4096), block.SuperOff); err != nil {
			t.Fatal(err)
		}
		if _, _, err := block.ReadSupers(meta, data); err == nil {
			t.Fatal("the super block is not lost")
		}
		if err := mkfs.RestoreDataSuper(meta, data, mkfs.ByVolume); err != nil {
			t.Fatal(err)
		}
		if _, _, err := block.ReadSupers(meta, data); err != nil {
			t.Error(err)
		}
		checktest.Verify(t, meta, data)
	}
	_, small := disks(exampleMeta, exampleData-4096)
	fails(t, mkfs.RestoreDataSuper(meta, small, mkfs.ByVolume), syscall.EINVAL, "262143 blocks")
	changeSuper(t, data, func(s *format.Super) { s.FmtVers = format.MaxVersion + 1 })
	fails(t, mkfs.RestoreDataSuper(meta, data, mkfs.ByVolume), syscall.EINVAL, "whole super block", "format version 3")
	_, foreign := disks(exampleMeta, exampleData)
	put(t, foreign, 1080, "\x53\xef")
	fails(t, mkfs.RestoreDataSuper(meta, foreign, mkfs.ByVolume), syscall.EPERM, "existing ext2/ext3/ext4 superblock")
	begun(t, meta, 1, 9)
	fails(t, mkfs.RestoreDataSuper(meta, data, mkfs.ByVolume), syscall.EBUSY, "0000000000000009")
}

// TestPrepareDataInUse: file data, or blocks that a mount holds, keep the device.
func TestPrepareDataInUse(t *testing.T) {
	meta, data := made(t, 2)
	changeSuper(t, meta, func(s *format.Super) { s.DataAlloc.TotalLen -= 256 })
	_, err := mkfs.PrepareData(meta, data, false)
	fails(t, err, syscall.EINVAL, "256 (1.00 MB)")
}

// eachChange runs fn with every change of an unmounted volume. The super blocks that the
// volume has before and after it are in states.
func eachChange(
	t *testing.T, fn func(t *testing.T, meta, data *simdisk.Disk, states [2][2]format.Super, change changeFunc),
) {
	next := slots("", "10.0.0.1:5000")
	for name, change := range map[string]changeFunc{
		"version": func(meta, data block.Device) error { _, _, err := mkfs.ChangeVersion(meta, data, 2); return err },
		"quorum": func(meta, _ block.Device) error {
			_, _, err := mkfs.ChangeQuorum(meta, next, []int{2})
			return err
		},
		"data": func(meta, data block.Device) error { _, err := mkfs.PrepareData(meta, data, true); return err },
	} {
		t.Run(name, func(t *testing.T) {
			meta, data := made(t, 1)
			if name == "quorum" {
				begun(t, meta, 2, 9)
			}
			wanted := [2]*simdisk.Disk{meta.Clone(), data.Clone()}
			if err := change(wanted[0], wanted[1]); err != nil {
				t.Fatal(err)
			}
			fn(t, meta, data, [2][2]format.Super{
				supersOf(t, [2]*simdisk.Disk{meta, data}), supersOf(t, wanted),
			}, change)
		})
	}
}

type changeFunc func(meta, data block.Device) error

// interrupted looks at what a change has left that did not end: each device is as before or as
// it should be, and the same change again completes it.
func interrupted(t *testing.T, d [2]*simdisk.Disk, states [2][2]format.Super, change changeFunc) {
	t.Helper()
	for i := range d {
		if s := superOf(t, d[i]); s != states[0][i] && s != states[1][i] {
			t.Errorf("device %d is neither old nor new", i)
		}
	}
	if err := change(d[0], d[1]); err != nil {
		t.Errorf("again: %v", err)
	}
	if supersOf(t, d) != states[1] {
		t.Error("the repeated change gave another volume")
	}
	checktest.Verify(t, d[0], d[1])
}

// TestPowerCut cuts the power at every write and flush of each change. After it the volume
// is as before or as it should be, or refuses to be mounted because its devices have
// different versions.
func TestPowerCut(t *testing.T) {
	eachChange(t, func(t *testing.T, meta, data *simdisk.Disk, states [2][2]format.Super, change changeFunc) {
		cuts := 0
		for seed := range uint64(8) {
			for _, cut := range cutAtEach(t, seed, meta.Clone(), data.Clone(), change) {
				cuts++
				interrupted(t, cut, states, change)
			}
		}
		if cuts < 8*3 {
			t.Errorf("only %d cuts", cuts)
		}
	})
}

// TestEveryIO fails every read, write and flush of each change once. If the change does not say so,
// it was made all the same.
func TestEveryIO(t *testing.T) {
	eachChange(t, func(t *testing.T, meta, data *simdisk.Disk, states [2][2]format.Super, change changeFunc) {
		for at, hit := 1, true; hit; at++ {
			d, n := [2]*simdisk.Disk{meta.Clone(), data.Clone()}, 0
			for i := range d {
				d[i].SetFault(func(simdisk.FaultOp) error {
					if n++; n == at {
						return simdisk.ErrInjected
					}
					return nil
				})
			}
			err := change(d[0], d[1])
			for i := range d {
				d[i].SetFault(nil)
			}
			if hit = n >= at; err == nil && supersOf(t, d) != states[1] ||
				err != nil && !errors.Is(err, simdisk.ErrInjected) {
				t.Errorf("I/O %d of %d failed, the change ended with %v", at, n, err)
			}
			interrupted(t, d, states, change)
		}
	})
}

// cutAtEach makes a change and returns what a power cut before each of its writes and
// flushes, and right after the last one, would have left of both devices.
func cutAtEach(t *testing.T, seed uint64, meta, data *simdisk.Disk, change changeFunc) (cuts [][2]*simdisk.Disk) {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, 1))
	cut := func() { cuts = append(cuts, [2]*simdisk.Disk{meta.Crash(rng, 50), data.Crash(rng, 50)}) }
	for _, d := range []*simdisk.Disk{meta, data} {
		d.SetFault(func(op simdisk.FaultOp) error {
			if op.Write || op.Flush {
				cut()
			}
			return nil
		})
	}
	if err := change(meta, data); err != nil {
		t.Fatal(err)
	}
	cut()
	return cuts
}
