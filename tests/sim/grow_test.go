// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"errors"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/cluster/messages"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/offline/mkfs"
)

// growable is a cluster whose volume uses half of each disk. It returns the sizes of the disks.
func growable(t *testing.T, members, clients int) (*cluster, format.NetResize) {
	c := newCluster(t, seeds(t, 1, 1)[0], members, clients)
	meta := c.disks[metaDisk].Disk
	data := c.disks[dataDisk].Disk
	whole, err := block.ReadSuper(meta)
	c.must(err)
	o := mkfs.Options{
		Slots: make(map[int]netip.AddrPort), AllowSmall: true, Force: true,
		MaxMetaSize: 128 << 30, MaxDataSize: 128 << 30,
	}
	for slot := range members {
		o.Slots[slot] = whole.Quorum.Slots[slot].AddrPort()
	}
	_, err = mkfs.Format(meta, data, o)
	c.must(err)
	return c, format.NetResize{MetaBlocks: whole.TotalMetaBlocks, DataBlocks: whole.TotalDataBlocks}
}

func (c *cluster) expectNoGrowth(asking, blamed *mount.Mount, r format.NetResize, want syscall.Errno) {
	c.t.Helper()
	err := asking.Resize(c.t.Context(), r)
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text.Hex16(blamed.Rid())) {
		c.errorf("resize: %v, want %v for mount %016x", err, want, uint64(blamed.Rid()))
	}
	s, err := block.ReadSuper(c.disks[metaDisk].Disk)
	if err != nil || s.TotalMetaBlocks != asking.Super().TotalMetaBlocks ||
		s.TotalDataBlocks != asking.Super().TotalDataBlocks {
		c.errorf("the volume has grown, or cannot be read: %v", err)
	}
}

// TestGrowNeedsEveryMount hides the last block of each disk from each mount, and then loses a
// mount.
func TestGrowNeedsEveryMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, whole := growable(t, 3, 1)
		all := c.mountAll()
		for i, h := range c.hosts {
			for disk := range h.hidden {
				h.hidden[disk].Store(format.SmallSize)
				for _, asking := range all {
					c.expectNoGrowth(asking, all[i], whole, syscall.EINVAL)
				}
				h.hidden[disk].Store(0)
			}
		}
		c.processOf(all[3]).kill()
		all[3].Abort()
		trusting := whole
		trusting.MetaBlocks |= messages.TrustOlderMounts
		c.expectNoGrowth(all[0], all[3], trusting, syscall.EAGAIN)
		c.must(all[0].Resize(t.Context(), format.NetResize{DataBlocks: all[0].Super().TotalDataBlocks}))
		c.confirm(all[0], all[3].Rid())
		c.must(all[0].Resize(t.Context(), whole))
		c.closeAll()
	})
}

// TestGrowWhileMounting grows the volume after a mount has checked its devices, and before it
// joins.
func TestGrowWhileMounting(t *testing.T) {
	for disk := range 2 {
		synctest.Test(t, func(t *testing.T) {
			c, whole := growable(t, 1, 1)
			late := c.hosts[1]
			late.hidden[disk].Store(format.LargeSize)
			result := make(chan error)
			go func() {
				_, err := late.boot().mount()
				result <- err
			}()
			time.Sleep(time.Second)
			late.pause(10 * time.Second)
			m, err := c.hosts[0].boot().mount()
			c.must(err)
			c.must(m.Resize(t.Context(), whole))
			if err := <-result; !errors.Is(err, syscall.EINVAL) || !strings.Contains(err.Error(), "rescan") {
				c.errorf("the mount with the small device: %v", err)
			}
			late.hidden[disk].Store(0)
			_, err = late.boot().mount()
			c.must(err)
			c.closeAll()
		})
	}
}
