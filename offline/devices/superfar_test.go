// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices_test

import (
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum"
	"scoutfs/quorum/clusterkey"
	"scoutfs/tests/rig/simdisk"
)

var consent = devices.SuperOptions{Write: true, Risk: true}

func (v *volume) updateFar() { devices.UpdateFarSpare(v.t.Output(), v.meta, v.data) }

// loseFixedBlocks zeroes all that comes before the first metadata block.
func (v *volume) loseFixedBlocks() {
	for b := range format.QuorumBlkno + format.QuorumSlots {
		v.write(v.meta, b, nil)
	}
}

func (v *volume) key() clusterkey.Blocks { return clusterkey.BlocksOf(v.meta, v.super()) }

func TestFarSpareNeedsConsent(t *testing.T) {
	v := newVolume(t)
	v.updateFar()
	want := v.super()
	v.otherLeader()
	v.loseFixedBlocks()
	writes := v.meta.Counters().Writes
	out, pending := v.repair(write)
	if !pending || v.meta.Counters().Writes != writes || !strings.Contains(out, "would be lost") ||
		!strings.Contains(out, "archive scrub") {
		t.Fatalf("without consent:\n%s", out)
	}
	v.repair(consent)
	v.restored("with consent", want)
	v.clean("with consent")
}

func TestFarSpareOfOtherDevice(t *testing.T) {
	for name, change := range map[string]func(v *volume){
		"an empty device": func(v *volume) { v.meta = simdisk.New(1<<31, simdisk.Options{}) },
		"another volume":  func(v *volume) { v.meta = newVolume(t).meta },
		"a later volume":  (*volume).format,
		"an older copy": func(v *volume) {
			old := v.meta.Clone()
			v.commit()
			v.commit()
			v.updateFar()
			v.meta = old
		},
	} {
		v := newVolume(t)
		v.updateFar()
		change(v)
		v.loseFixedBlocks()
		writes := v.meta.Counters().Writes
		if out, _ := v.repair(consent); v.meta.Counters().Writes != writes {
			t.Errorf("%s is written:\n%s", name, out)
		}
	}
}

// The device fails from each write and flush of the repair on, and then the power is cut.
func TestInterruptedRepairFromFarSpare(t *testing.T) {
	base := newVolume(t)
	want := base.super()
	_, err := base.key().Change(&want.Quorum, clusterkey.OpOn)
	must(t, err)
	base.updateFar()
	base.loseFixedBlocks()
	for n, done := 0, false; !done; n++ {
		v, left := base.clone(), n
		v.meta.SetFault(func(op simdisk.FaultOp) error {
			if !op.Write && !op.Flush {
				return nil
			}
			left--
			if left < 0 {
				return simdisk.ErrInjected
			}
			return nil
		})
		_, err := devices.RepairSupers(t.Context(), io.Discard, v.meta, v.data, consent)
		done = left >= 0
		if done != (err == nil) || !done && !errors.Is(err, syscall.EIO) {
			t.Fatalf("operation %d: %v", n, err)
		}
		v.meta = v.meta.Crash(rand.New(rand.NewPCG(uint64(n), 0)), 70)
		v.repair(consent)
		v.restored(n, want)
		if key, err := v.key().Load(&want.Quorum); err != nil || key.Mode() != clusterkey.On {
			t.Errorf("operation %d: the key is %v: %v", n, key.Mode(), err)
		}
		for slot := 1; slot < format.QuorumSlots; slot++ {
			_, err := quorum.ReadSlot(v.meta, want.Hdr.Fsid, slot)
			must(t, err)
		}
		v.clean(n)
	}
}

func (v *volume) changeSlots() {
	_, _, err := mkfs.ChangeQuorum(v.meta, slots(7000+uint16(v.super().Quorum.Version)), nil)
	must(v.t, err)
}

func (v *volume) isCalledOutdated() bool {
	r, err := check.Run(v.t.Context(), v.meta, v.data, check.Options{})
	must(v.t, err)
	return r.Counts.Errors == 1 && strings.Contains(r.Findings[0].Message, "back in time") && r.Plan.Empty()
}

func TestOutdatedSuper(t *testing.T) {
	twice := func(v *volume) { v.commit(); v.commit() }
	for name, c := range map[string]struct {
		lost         func(*volume) // the writes that the super block misses
		isFar, risky bool
	}{
		"two commits":         {lost: twice},
		"one finished commit": {lost: func(v *volume) { v.commit(); v.updateFar() }, isFar: true},
		"a later leader":      {lost: func(v *volume) { twice(v); v.elect() }, risky: true},
		"commits and slots": {lost: func(v *volume) {
			must(t, server.ChangeSuper(v.meta, func(s *format.Super) error { s.Seq++; return nil }))
			v.changeSlots()
		}},
		"with its spares": {
			lost: func(v *volume) { v.withoutSpares(func() { twice(v) }); v.updateFar() }, isFar: true, risky: true,
		},
	} {
		v := newVolume(t)
		old := v.super()
		c.lost(v)
		want := v.super()
		v.write(v.meta, format.SuperBlkno, block.SuperBytes(old))
		v.updateFar() // must not destroy the evidence
		if !v.isCalledOutdated() {
			t.Errorf("%s: the check accepts the super block", name)
		}
		if !c.isFar {
			_, _, slotsErr := mkfs.ChangeQuorum(v.meta, slots(7100), nil)
			_, serverErr := server.OpenOffline(v.meta)
			if slotsErr == nil || serverErr == nil {
				t.Fatalf("%s: a change of slots says %v, and a server %v", name, slotsErr, serverErr)
			}
		}
		if out, pending := v.repair(write); pending != c.risky || !strings.Contains(out, "archive scrub") {
			t.Errorf("%s:\n%s", name, out)
		}
		v.repair(consent)
		v.restored(name, want)
		v.clean(name)
	}
}

// Another program has continued from the outdated super block, and has overwritten the newer state.
func TestOutdatedSuperThatWasUsed(t *testing.T) {
	v := newVolume(t)
	other := v.clone()
	other.commit()
	v.commit()
	for range 2 {
		must(t, server.ChangeSuper(v.meta, func(*format.Super) error { return nil }))
	}
	for b := block.SpareBlkno; b < block.SpareBlkno+2; b++ {
		v.write(other.meta, b, v.read(v.meta, b))
	}
	root := other.super().FSRoot
	if out, pending := other.repair(write); !pending {
		t.Fatalf("without consent:\n%s", out)
	}
	other.repair(consent)
	if other.super().FSRoot != root {
		t.Error("the intact state is gone")
	}
	other.commit()
	other.clean("at last")
}

func TestStaleSparesOutdateNothing(t *testing.T) {
	for name, other := range map[string]func(*volume){
		"commits":           (*volume).otherLeader,
		"slots":             (*volume).changeSlots,
		"slots and commits": func(v *volume) { v.changeSlots(); v.commit() },
		"a new volume":      (*volume).format,
		"only the count": func(v *volume) {
			s := v.super()
			s.Hdr.Seq = 1
			must(t, block.WriteSuper(v.meta, s))
		},
	} {
		v := newVolume(t)
		v.commit()
		v.updateFar()
		v.withoutSpares(func() { other(v) })
		_, _, err := block.ReadSupers(v.meta, v.data)
		must(t, err)
		v.clean(name)
	}
}
