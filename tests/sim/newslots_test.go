// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/offline/check"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/repair"
	"scoutfs/tests/rig/simdisk"
)

// watchedDisk is a disk that other hosts may have open, so that a command watches it.
type watchedDisk struct{ block.Device }

func (watchedDisk) IsOnlyOpener() bool { return false }

// moveToSlot runs change-quorum-config on the first host, which gets the only slot.
func (c *cluster) moveToSlot(slot int, change devices.SlotChange) (notes string, err error) {
	h := c.hosts[0]
	var meta block.Device = c.disks[metaDisk].Disk
	if port := c.disks[metaDisk].ports[h]; port != nil {
		h.boot()
		c.must(reserve.Admit(port))
		meta = port.Opener("command")
	}
	var out strings.Builder
	change.Notes = &out
	change.Slots = map[int]netip.AddrPort{slot: netip.AddrPortFrom(h.addr, 4001)}
	if _, _, err = change.Apply(watchedDisk{meta}); err == nil {
		h.slot = slot
	}
	return out.String(), err
}

// commitOnEach mounts all hosts, without a fence agent, and commits a file on each.
func (s *scene) commitOnEach() []*mount.Mount {
	all := s.mountAll()
	for i, m := range all {
		s.put(m.Volume(), 1, fmt.Sprint("of", i))
		s.must("sync", m.Volume().Fsync(root, 0))
	}
	return all
}

func (c *cluster) killAll(all []*mount.Mount) {
	for _, m := range all {
		c.processOf(m).kill()
	}
	for _, m := range all {
		m.Abort()
	}
}

// expectWayBack mounts the first host, and reads the files of commitOnEach.
func (s *scene) expectWayBack() *mount.Mount {
	p := s.hosts[0].boot()
	defer time.AfterFunc(5*time.Minute, p.cancel).Stop()
	m, err := p.mount()
	if err != nil {
		s.t.Fatal(err)
	}
	for i := range s.hosts {
		s.expect(m.Volume(), 1, fmt.Sprint("of", i))
	}
	s.put(m.Volume(), 1, "new")
	return m
}

// TestNewSlotsAfterLoss gives a volume whose mounts have all died a slot, an old one or a new one.
func TestNewSlotsAfterLoss(t *testing.T) {
	for name, prepare := range map[string]func(*cluster){
		"plain": func(*cluster) {}, "key": (*cluster).addKey, "reserved": func(c *cluster) { c.reserve() },
	} {
		for _, slot := range []int{0, 7} {
			t.Run(fmt.Sprint(name, slot), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := &scene{cluster: newCluster(t, seeds(t, 1, 1)[0], 3, 1)}
					prepare(s.cluster)
					s.killAll(s.commitOnEach())
					_, err := s.moveToSlot(slot, devices.SlotChange{Dead: []int{0, 1}})
					if !errors.Is(err, syscall.EBUSY) {
						s.errorf("beside a slot that may live: %v", err)
					}
					_, err = s.moveToSlot(slot, devices.SlotChange{AllDead: true})
					s.must("change", err)
					if m := s.expectWayBack(); m.HasClusterKey() != (name == "key") {
						s.errorf("the cluster key has changed")
					}
					s.closeAll()
				})
			})
		}
	}
}

// TestNewSlotsBesideClient keeps the mount without a slot, which continues with its uncommitted
// changes. The command refuses the volume for as long as any mount writes.
func TestNewSlotsBesideClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{cluster: newCluster(t, seeds(t, 1, 1)[0], 3, 1)}
		all := s.commitOnEach()
		refuses := func(beside string) {
			_, err := s.moveToSlot(7, devices.SlotChange{AllDead: true})
			if !errors.Is(err, syscall.EBUSY) || !strings.Contains(err.Error(), "writes to it") {
				s.errorf("beside %s: %v", beside, err)
			}
		}
		refuses("a leader")
		s.put(all[3].Volume(), 1, "uncommitted")
		s.killAll(all[:3])
		refuses("a mount with a lease")
		time.Sleep(time.Minute)
		notes, err := s.moveToSlot(7, devices.SlotChange{Dead: []int{0, 1, 2}})
		if err != nil || strings.Count(notes, "\n") != 1 || !strings.Contains(notes, text.Hex16(all[3].Rid())) {
			s.errorf("change: %v, %s", err, notes)
		}
		s.expect(s.expectWayBack().Volume(), 1, "uncommitted")
		s.closeAll()
	})
}

// TestNewSlotsBesideFrozenHosts thaws all other hosts after the change. None of them commits again,
// and reserved disks refuse even their late writes.
func TestNewSlotsBesideFrozenHosts(t *testing.T) {
	for _, reserved := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := &scene{cluster: newCluster(t, seeds(t, 1, 1)[0], 3, 1)}
			if reserved {
				s.reserve()
			}
			all := s.commitOnEach()
			time.Sleep(time.Second)
			s.killAll(all[:1])
			for _, h := range s.hosts[1:] {
				h.pause(time.Minute)
			}
			time.Sleep(time.Second)
			_, err := s.moveToSlot(7, devices.SlotChange{AllDead: true})
			s.must("change", err)
			m := s.expectWayBack()
			if reserved {
				for _, h := range s.hosts[1:] {
					s.expectRefusal(h)
				}
			}
			time.Sleep(2 * time.Minute)
			for _, old := range all[1:] {
				if !isFenced(old) {
					s.errorf("mount %016x continues", uint64(old.Rid()))
				}
			}
			s.killAll(all[1:])
			s.expect(m.Volume(), 1, "new")
			s.closeAll()
		})
	}
}

// Disks that cannot remove the keys of dead hosts do not block the way back.
func TestNewSlotsWithoutPreemption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{cluster: newCluster(t, seeds(t, 1, 1)[0], 3, 0).reserve()}
		s.killAll(s.commitOnEach())
		_, err := s.moveToSlot(7, devices.SlotChange{AllDead: true})
		s.must("change", err)
		var refused atomic.Bool
		s.disks[dataDisk].ports[s.hosts[0]].SetFault(func(c *reserve.Command) error {
			if c == nil || c.Op != reserve.PreemptAbort {
				return nil
			}
			refused.Store(true)
			return syscall.EIO
		})
		s.expectWayBack()
		if !refused.Load() {
			s.errorf("the mount has not tried to abort the writes of the dead hosts")
		}
		s.closeAll()
	})
}

// TestUnreadableQuorumBlock has a bad sector in the block of a member. New slots are refused,
// and the advice of the check brings the volume back.
func TestUnreadableQuorumBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{cluster: newCluster(t, seeds(t, 1, 1)[0], 3, 0)}
		s.addKey()
		s.commitOnEach()
		s.closeAll()
		meta, data := s.disks[metaDisk].Disk, s.disks[dataDisk].Disk
		const bad = int64(format.QuorumBlkno) << format.SmallShift
		failing := meta.Clone()
		failing.SetFault(func(op simdisk.FaultOp) error {
			if op.Off <= bad && bad < op.Off+int64(op.Len) {
				return syscall.EIO
			}
			return nil
		})
		examine := func(meta block.Device) *check.Report {
			_, err := devices.RepairSupers(t.Context(), io.Discard, meta, data, devices.SuperOptions{})
			s.must("super blocks", err)
			r, err := check.Run(t.Context(), meta, data, check.Options{})
			s.must("check", err)
			return r
		}
		change := devices.SlotChange{
			Slots: map[int]netip.AddrPort{7: netip.AddrPortFrom(s.hosts[0].addr, 4001)}, AllDead: true,
		}
		if _, _, err := change.Apply(failing); !errors.Is(err, syscall.EIO) {
			s.errorf("new slots: %v", err)
		}
		if got := repair.Advice(examine(failing)); len(got) != 1 || !strings.Contains(got[0], "--repair on the copy") {
			s.errorf("the advice is %q", got)
		}

		zeros := block.AlignedBuf(format.SmallSize) // what a copy has in place of the sector
		defer block.FreeBuf(zeros)
		clear(zeros)
		s.must("write", block.WriteAt(meta, zeros, bad))
		s.must("repair", repair.Apply(t.Context(), meta, &examine(meta).Plan, mkfs.ByVolume))
		for i, m := range s.mountAll() {
			s.expect(m.Volume(), 1, fmt.Sprint("of", i))
			if !m.HasClusterKey() {
				s.errorf("the cluster key is lost")
			}
		}
		s.closeAll()
	})
}
