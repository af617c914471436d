// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
)

// findsSlot lets the mounts of a host start without a slot, and take that of the host's address.
func (h *host) findsSlot() {
	h.slot = mountstate.NoSlot
	h.adjust = func(o *mount.Options) {
		o.AutoSlot = true
		o.Host.Addresses = func() ([]netip.Addr, error) { return []netip.Addr{h.addr}, nil }
	}
}

// farDevice does not share the locks of slots with the other hosts.
type farDevice struct{ *opener }

func (farDevice) LockSlot(int) error { return nil }

// startTwin starts a mount with the slot of a member on a spare host, which gets no datagrams. The
// mount must not open before the returned function stops it.
func (v *moving) startTwin(of *host, isCutOff bool) (p *process, stop func(crash bool)) {
	h := v.hosts[3]
	h.slot = of.slot
	p = h.boot()
	h.adjust = func(o *mount.Options) {
		open := o.Host.Open
		o.Host.Open = func(path string, how block.OpenOptions) (mount.Device, error) {
			d, err := open(path, how)
			return farDevice{d.(*opener)}, err
		}
		own := netip.AddrPortFrom(h.addr, 4000)
		o.Host.ListenPacket = func(netip.AddrPort) (net.PacketConn, error) { return p.net.ListenPacket(own) }
		o.Host.Listen = func(netip.AddrPort) (net.Listener, error) { return p.net.Listen(own) }
		if isCutOff {
			o.Host.Dial = func(context.Context, netip.AddrPort) (net.Conn, error) { return nil, syscall.ENETDOWN }
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if m, err := p.mount(); err == nil {
			v.errorf("the second mount of slot %d has opened", h.slot)
			m.Abort()
		}
	})
	return p, func(crash bool) {
		if crash {
			p.kill()
		}
		p.cancel()
		wg.Wait()
		p.kill()
	}
}

// owns reports whether the device names the mount of a host as the member of a slot.
func (v *moving) owns(h *host, slot int) bool {
	qb, err := quorum.ReadSlot(v.disks[metaDisk].Disk, h.mounted().Super().Hdr.Fsid, slot)
	v.must("read the slot", err)
	return qb.InUse() && qb.Events[format.QuorumBegin].Rid == h.mounted().Rid()
}

// survivesLeader needs the votes of both followers of a volume with three slots.
func (v *moving) survivesLeader() {
	leader := v.leader().h
	v.crash(leader)
	time.Sleep(20 * time.Second)
	if !slices.ContainsFunc(v.mounts(), func(m *mount.Mount) bool { return v.statusOf(m).LeaderSlot != nil }) {
		v.errorf("the two other members have elected no leader")
	}
	v.start(leader)
}

func TestLiveSlotsKeepTwinOut(t *testing.T) {
	for name, prepare := range slotVolumes {
		t.Run(name, func(t *testing.T) {
			testMoving(t, 3, prepare, func(v *moving) {
				for _, h := range v.hosts[:3] {
					twin, stop := v.startTwin(h, false)
					time.Sleep(time.Minute)
					status, _ := twin.status.Load().Find("sysfs/quorum_status.json").Read()
					if !v.owns(h, h.slot) || !strings.Contains(string(status), "is in use by mount") {
						v.errorf("the twin of slot %d does not wait: %s", h.slot, status)
					}
					stop(false)
				}
				v.survivesLeader()
			})
		})
	}
}

// A member whose pulses fail loses its slot, as it would to a mount of release 0.4.
func TestLiveSlotsReturnToMember(t *testing.T) {
	for _, fate := range []string{"unmounts", "crashes", "stays"} {
		t.Run(fate, func(t *testing.T) {
			testMoving(t, 3, (*cluster).addKey, func(v *moving) {
				h := v.hosts[(v.leader().h.slot+1)%3]
				fault := &h.run.Load().devs[dataDisk].fault
				fault.Store(new(func(simdisk.FaultOp) error { return simdisk.ErrInjected }))
				_, stop := v.startTwin(h, true)
				time.Sleep(8 * time.Second)
				fault.Store(nil)
				if s := v.statusOf(h.mounted()); !v.owns(h, h.slot) && !strings.Contains(s.SlotError, "is in use") {
					v.errorf("the member does not report its loss: %+v", s)
				}
				if fate != "stays" {
					stop(fate == "crashes")
				}
				time.Sleep(40 * time.Second)
				for range 10 {
					if s := v.statusOf(h.mounted()); !v.owns(h, h.slot) || s.SlotError != "" {
						v.errorf("the member lacks its slot: %+v", s)
					}
					time.Sleep(10 * time.Second)
				}
				stop(true)
				v.survivesLeader()
			})
		})
	}
}

// Three mounts without slots replace all members under load, and none of them is mounted again.
func TestLiveSlotsAreTaken(t *testing.T) {
	for name, prepare := range slotVolumes {
		t.Run(name, func(t *testing.T) {
			testMoving(t, 3, prepare, func(v *moving) {
				for _, h := range v.hosts[3:6] {
					h.findsSlot()
					v.start(h)
				}
				stop := v.write()
				v.reach(v.table(3, 4, 5), v.obey) // the old members can leave only if the new ones count
				stop()
				for slot := 3; slot < 6; slot++ {
					v.hosts[slot].slot = slot
					if !v.owns(v.hosts[slot], slot) {
						v.errorf("slot %d has no member", slot)
					}
				}
				v.survivesLeader()
			})
		})
	}
}

// A mount that loses the race with the removal of its new slot continues without one.
func TestLiveSlotsRemovedWhenTaken(t *testing.T) {
	testMoving(t, 3, asItIs, func(v *moving) {
		h := v.hosts[3]
		var hasAddress atomic.Bool
		h.slot = mountstate.NoSlot
		h.adjust = func(o *mount.Options) {
			o.AutoSlot = true
			o.Host.Addresses = func() (own []netip.Addr, _ error) {
				if hasAddress.Load() {
					own = append(own, h.addr)
				}
				return own, nil
			}
		}
		v.start(h)
		v.reach(v.table(0, 1, 2, 3), nil)
		// The leader has found the slot vacant when it writes the super block.
		v.leader().devs[metaDisk].fault.Store(new(func(op simdisk.FaultOp) error {
			if op.Write && op.Off == block.SuperOff && !hasAddress.Swap(true) {
				time.Sleep(1500 * time.Millisecond)
				if !v.owns(h, 3) {
					v.errorf("the mount has not taken the slot")
				}
			}
			return nil
		}))
		v.must("change", v.change(v.table(0, 1, 2), nil))
		time.Sleep(5 * time.Second)
		if s := v.statusOf(h.mounted()); s.Slot != nil || len(s.Slots) != 3 || s.SlotError != "" {
			v.errorf("after the removal: %+v", s)
		}
		v.reach(v.table(0, 1, 2, 3), nil)
		time.Sleep(5 * time.Second)
		if !v.owns(h, 3) {
			v.errorf("the mount has not taken the slot again")
		}
	})
}
