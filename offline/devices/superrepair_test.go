// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/tests/rig/simdisk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type volume struct {
	t          *testing.T
	meta, data *simdisk.Disk
}

func slots(port uint16) map[int]netip.AddrPort {
	return map[int]netip.AddrPort{0: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), port)}
}

// newVolume has had two commits.
func newVolume(t *testing.T) *volume {
	v := &volume{
		t, simdisk.New(1<<31, simdisk.Options{Name: "meta", Torn: true}), simdisk.New(1<<30, simdisk.Options{}),
	}
	v.format()
	v.commit()
	v.commit()
	return v
}

func (v *volume) format() {
	_, err := mkfs.Format(v.meta, v.data, mkfs.Options{Slots: slots(7000), AllowSmall: true, Force: true})
	must(v.t, err)
}

func (v *volume) clone() *volume { return &volume{v.t, v.meta.Clone(), v.data.Clone()} }

// commit changes both sectors of the super block that commits change.
func (v *volume) commit() {
	v.t.Helper()
	o, err := server.OpenOffline(v.meta)
	must(v.t, err)
	defer o.Close()
	must(v.t, o.Commit(func(t *btree.Tx, s *format.Super) error {
		s.NextIno += format.LockGroup
		key := format.KeyInode(1)
		return t.Dirty(&s.FSRoot, &key)
	}))
}

func (v *volume) read(d block.Device, blkno format.Blkno) []byte {
	b := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(b)
	must(v.t, block.ReadAt(d, b, int64(blkno)<<format.SmallShift))
	return slices.Clone(b)
}

func (v *volume) write(d block.Device, blkno format.Blkno, text []byte) {
	b := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(b)
	clear(b[copy(b, text):])
	must(v.t, block.WriteAt(d, b, int64(blkno)<<format.SmallShift))
	must(v.t, d.Flush())
}

func (v *volume) super() *format.Super {
	v.t.Helper()
	s, err := format.VerifySuper(v.read(v.meta, format.SuperBlkno), "meta")
	must(v.t, err)
	return s
}

// withoutSpares runs fn as a program that does not know the spares.
func (v *volume) withoutSpares(fn func()) {
	a, b := v.read(v.meta, block.SpareBlkno), v.read(v.meta, block.SpareBlkno+1)
	fn()
	v.write(v.meta, block.SpareBlkno, a)
	v.write(v.meta, block.SpareBlkno+1, b)
}

// otherLeader is elected and commits, as the original would.
func (v *volume) otherLeader() {
	v.elect()
	v.withoutSpares(v.commit)
}

func (v *volume) elect() {
	b := v.read(v.meta, format.QuorumBlkno)
	q, _ := format.Load[format.QuorumBlock](b)
	q.WriteNr++
	q.Events[format.QuorumElect].WriteNr = q.WriteNr
	copy(b, format.Bytes(&q))
	format.SetChecksum(b)
	v.write(v.meta, format.QuorumBlkno, b)
}

func (v *volume) repair(o devices.SuperOptions) (out string, pending bool) {
	v.t.Helper()
	var b strings.Builder
	pending, err := devices.RepairSupers(v.t.Context(), &b, v.meta, v.data, o)
	must(v.t, err)
	return b.String(), pending
}

var write = devices.SuperOptions{Write: true}

// restored repairs the volume, and demands that exactly this super block is back.
func (v *volume) restored(what any, want *format.Super) {
	v.t.Helper()
	out, _ := v.repair(write)
	if got := v.read(v.meta, format.SuperBlkno); !bytes.Equal(got, block.SuperBytes(want)) {
		v.t.Fatalf("%v: another super block is there after:\n%s", what, out)
	}
}

// clean demands that the checker finds nothing but wrong counts, which its own plan corrects.
func (v *volume) clean(what any) {
	v.t.Helper()
	r, err := check.Run(v.t.Context(), v.meta, v.data, check.Options{})
	must(v.t, err)
	for _, f := range r.Findings {
		if f.Severity != check.Oddity && !f.Repairable {
			v.t.Errorf("%v: %v", what, f)
		}
	}
}

func TestWrongBytesWithSpare(t *testing.T) {
	v := newVolume(t)
	want := v.super()
	for at := int64(0); at < 1600; at += 13 {
		v.meta.Corrupt(block.SuperOff+at, 4)
		v.restored(at, want)
	}
	v.clean("at last")
}

func TestWrongBytesWithStaleSpare(t *testing.T) {
	base := newVolume(t)
	base.otherLeader()
	want := base.super()
	for at := int64(0); at < 1100; at += 37 {
		v := base.clone()
		v.meta.Corrupt(block.SuperOff+at, 4)
		v.repair(write)
		got := v.super()
		if got.Seq < want.Seq || got.NextIno < want.NextIno {
			t.Errorf("byte %d: the counters have gone back", at)
		}
		if got.Hdr, got.Seq, got.NextIno = want.Hdr, want.Seq, want.NextIno; *got != *want {
			t.Errorf("byte %d: got %+v, want %+v", at, got, want)
		}
		v.clean(at)
	}
}

func TestLostSuper(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*volume)
		risk   string
	}{
		"after a commit":   {before: func(*volume) {}},
		"after mkfs":       {before: (*volume).format},
		"after our commit": {before: func(v *volume) { v.otherLeader(); v.commit() }},
		"after other slots": {before: func(v *volume) {
			_, _, err := mkfs.ChangeQuorum(v.meta, slots(7001), nil)
			must(v.t, err)
		}},
		"after another leader": {before: (*volume).otherLeader, risk: "elected later"},
		"with a spare": {before: func(v *volume) { v.write(v.meta, block.SpareBlkno+1, nil) },
			risk: "other spare"},
		"with a quorum block": {
			before: func(v *volume) { v.write(v.meta, format.QuorumBlkno+3, nil) }, risk: "quorum",
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVolume(t)
			c.before(v)
			want := v.super()
			v.write(v.meta, format.SuperBlkno, nil)
			writes := v.meta.Counters().Writes
			out, pending := v.repair(devices.SuperOptions{Write: c.risk != ""})
			if !pending || v.meta.Counters().Writes != writes || !strings.Contains(out, c.risk) ||
				strings.Contains(out, "--older-super") != (c.risk != "") {
				t.Fatalf("without the user's consent:\n%s", out)
			}
			if c.risk == "" {
				v.restored(name, want)
			} else {
				v.repair(devices.SuperOptions{Write: true, Risk: true})
			}
			v.clean(name)
		})
	}
}

// mkfs of the original does not erase the spares.
func TestSpareOfEarlierVolume(t *testing.T) {
	v := newVolume(t)
	v.withoutSpares(v.format)
	other := v.clone()
	other.commit()
	want := other.super()
	other.write(other.meta, format.SuperBlkno, nil)
	other.restored("after a commit", want)
	other.clean("after a commit")

	v.write(v.meta, format.SuperBlkno, nil)
	if out, _ := v.repair(devices.SuperOptions{Write: true, Risk: true}); out != "" {
		t.Errorf("the earlier volume comes back:\n%s", out)
	}
}

func TestSpareWithReusedBlocks(t *testing.T) {
	v := newVolume(t)
	root := v.super().FSRoot.Ref.Blkno
	v.otherLeader()
	v.write(v.meta, root<<(format.LargeShift-format.SmallShift), nil)
	v.write(v.meta, format.SuperBlkno, nil)
	if out, _ := v.repair(devices.SuperOptions{Write: true, Risk: true}); !strings.HasPrefix(out, "left: ") {
		t.Errorf("got:\n%s", out)
	}
}

func TestBadSector(t *testing.T) {
	v := newVolume(t)
	want, bad := v.super(), true
	v.meta.SetFault(func(op simdisk.FaultOp) error {
		hit := op.Off <= block.SuperOff && block.SuperOff < op.Off+int64(op.Len)
		if bad = bad && !(hit && op.Write); bad && hit {
			return simdisk.ErrInjected
		}
		return nil
	})
	v.restored("bad sector", want)
	v.clean("bad sector")
}

// A power cut tears the super block, and its spare in any way. The next server needs no repair.
func TestPowerCutDuringCommit(t *testing.T) {
	old := newVolume(t)
	now := old.clone()
	now.commit()
	for mask := range 16 {
		v := now.clone()
		for blkno, isNew := range map[format.Blkno]int{
			format.SuperBlkno: mask, block.SpareBlkno: mask >> 2, block.SpareBlkno + 1: mask >> 2,
		} {
			b := v.read(old.meta, blkno)
			for sector := range 2 {
				if isNew>>sector&1 != 0 {
					copy(b[sector*512:][:512], v.read(now.meta, blkno)[sector*512:])
				}
			}
			v.write(v.meta, blkno, b)
		}
		got, _, err := block.ReadSupers(v.meta, v.data)
		if err != nil || *got != *old.super() && *got != *now.super() {
			t.Fatalf("sectors %04b: %v, %+v", mask, err, got)
		}
		v.meta.OnWrite(func(op simdisk.FaultOp) {
			if op.Off >= int64(format.FirstMetaBlkno)<<format.LargeShift && *v.super() != *got {
				t.Errorf("sectors %04b: a block is written before the super block is whole", mask)
			}
		})
		v.commit()
		v.clean(mask)
	}
}

func TestTornWriteOfOtherProgram(t *testing.T) {
	base := newVolume(t)
	base.otherLeader()
	old := base.read(base.meta, format.SuperBlkno)
	base.withoutSpares(base.commit)
	now, want := base.read(base.meta, format.SuperBlkno), base.super()
	for i, torn := range [][]byte{slices.Concat(old[:512], now[512:]), slices.Concat(now[:512], old[512:])} {
		v := base.clone()
		v.write(v.meta, format.SuperBlkno, torn)
		if _, err := block.ReadSuper(v.meta); err == nil {
			t.Fatal("a stale spare stands in")
		}
		v.repair(write)
		if got := v.super(); got.NextIno < want.NextIno {
			t.Errorf("next_ino is %d after %d", got.NextIno, want.NextIno)
		}
		v.clean(i)
	}
}

func TestDataSuper(t *testing.T) {
	v := newVolume(t)
	want := v.super()
	for _, at := range []int64{0, 4, 8, 40, 56, 600} {
		v.data.Corrupt(block.SuperOff+at, 4)
		v.meta.Corrupt(block.SuperOff+at, 4)
		v.restored(at, want)
		v.clean(at)
	}
	other := newVolume(t)
	other.data.Corrupt(block.SuperOff+600, 4)
	copied := v.meta.Clone()
	copied.Corrupt(block.SuperOff+600, 4)
	for _, wrong := range []*simdisk.Disk{other.data, copied} {
		if out, _ := (&volume{t, v.meta, wrong}).repair(write); out != "" {
			t.Errorf("a wrong device becomes the data device:\n%s", out)
		}
	}
}

func TestRepairRefusesVolumeInUse(t *testing.T) {
	v := newVolume(t)
	b := v.read(v.meta, format.QuorumBlkno)
	format.Overlay[format.QuorumBlock](b).Events[format.QuorumBegin].WriteNr = 1
	format.SetChecksum(b)
	v.write(v.meta, format.QuorumBlkno, b)
	want := v.super()
	v.meta.Corrupt(block.SuperOff+600, 4)
	if _, err := devices.RepairSupers(t.Context(), io.Discard, v.meta, v.data, write); !errors.Is(err, syscall.EBUSY) {
		t.Errorf("got %v", err)
	}
	v.repair(devices.SuperOptions{Write: true, Unused: mkfs.ByCaller})
	v.restored("dead", want)
}

// The device fails at each write and flush of a repair, and then the power is cut.
func TestInterruptedRepair(t *testing.T) {
	base := newVolume(t)
	want := base.super()
	base.write(base.meta, format.SuperBlkno, nil)
	for n := range 3 {
		for seed := range uint64(4) {
			v, left := base.clone(), n
			v.meta.SetFault(func(op simdisk.FaultOp) error {
				if op.Write || op.Flush {
					if left--; left == -1 {
						return simdisk.ErrInjected
					}
				}
				return nil
			})
			_, err := devices.RepairSupers(t.Context(), io.Discard, v.meta, v.data, write)
			if !errors.Is(err, syscall.EIO) {
				t.Fatalf("operation %d: %v", n, err)
			}
			v.meta = v.meta.Crash(rand.New(rand.NewPCG(seed, 0)), 70)
			v.repair(devices.SuperOptions{Write: true, Risk: true})
			v.restored(n, want)
		}
	}
}
