// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stamp

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

const (
	watchTime = 5 * Interval
	// slowWatch is for a leader that writes no stamps. Such a program commits every 10 s even when
	// it is idle.
	slowWatch = 13 * time.Second
)

// head is the start of either device, with its super block, quorum blocks, stamps and pulses.
type head []byte

func readHead(d block.Device) (head, error) {
	buf := block.AlignedBuf(headSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(d, buf, 0); err != nil {
		return nil, err
	}
	return bytes.Clone(buf), nil
}

// readAround is readHead for a device with bad sectors. It returns zeros for the blocks that cannot
// be read, and fails only if none can.
func readAround(d block.Device) (head, error) {
	h, err := readHead(d)
	if err == nil {
		return h, nil
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	h = make(head, headSize)
	for b := range format.Blkno(headSize / format.SmallSize) {
		if block.ReadAt(d, buf, offset(b)) == nil {
			copy(h.block(b), buf)
			err = nil
		}
	}
	return h, err
}

func (h head) block(b format.Blkno) []byte { return h[offset(b):][:format.SmallSize] }

// writersSince returns the mounts whose stamps or pulses are new.
func (h head) writersSince(before head, fsid uint64) (rids []format.Rid) {
	for b := range dataPulses + pulseCount {
		if bytes.Equal(h.block(b), before.block(b)) {
			continue
		}
		var s Stamp
		var p pulse
		if decode(h.block(b), stampHeader(fsid, b), &s) == nil && s.Rid != 0 {
			rids = append(rids, s.Rid)
		}
		if decode(h.block(b), pulseHeader(fsid, b), &p) == nil && p.Rid != 0 {
			rids = append(rids, p.Rid)
		}
	}
	return rids
}

// shareable is a device that other processes may reach, unlike one in memory.
type shareable interface{ IsOnlyOpener() bool }

var _ shareable = (*block.File)(nil)

// suspect is a device of a volume that may have mounts.
type suspect struct {
	dev    block.Device
	head   head
	fsid   uint64
	isMeta bool
	watch  time.Duration // what its own records call for
}

// examine returns nil for a device that is not shareable, belongs to no volume or cannot be read.
func examine(d block.Device) *suspect {
	if _, ok := d.(shareable); !ok {
		return nil
	}
	h, err := readAround(d)
	if err != nil {
		return nil
	}
	s := &suspect{dev: d, head: h}
	super, err := format.VerifySuper(h.block(format.SuperBlkno), "")
	if err != nil { // it is damaged, or a leader is just writing it
		for b := range dataPulses + pulseCount {
			hdr, _ := format.Load[format.BlockHeader](h.block(b))
			if hdr.Magic == stampMagic || hdr.Magic == pulseMagic || hdr.Magic == format.MagicQuorum {
				s.fsid, s.watch = hdr.Fsid, watchTime
				return s
			}
		}
		return nil
	}
	s.fsid, s.isMeta = super.Hdr.Fsid, super.IsMeta()
	if s.isMeta {
		s.watch = h.metaWatch(super)
	} else if last := decodeData(h[block.SuperOff:], s.fsid).newest; last.Beat != 0 && !last.Closed {
		s.watch = watchTime
	}
	return s
}

// metaWatch is how long the mounts that a metadata device records can live without writing to it.
func (h head) metaWatch(super *format.Super) time.Duration {
	mounted, members := !super.MountedClients.Ref.IsNull(), false
	var term format.Term
	for slot := range format.QuorumSlots {
		b := h.block(format.QuorumBlkno + format.Blkno(slot))
		if q, err := format.VerifyQuorumBlock(b, "", super.Hdr.Fsid, slot); err == nil {
			members, term = members || q.InUse(), max(term, q.Events[format.QuorumFence].Term)
		}
	}
	var last Stamp
	_ = decode(h.block(metaStamp), stampHeader(super.Hdr.Fsid, metaStamp), &last) // a damaged one counts as none
	switch {
	case mounted && last.Term < term:
		return slowWatch
	case mounted || members:
		return watchTime
	}
	return 0
}

// CheckIdle returns a *[block.DeviceError] that matches EBUSY if a mount writes to one of the
// devices, through whatever path. The devices may have any roles, and belong to different volumes
// or to none. The caller keeps mounts from using its own paths. If a volume was not unmounted
// cleanly, or only its data device is given, CheckIdle watches for some seconds. A mount that is
// frozen, or that has had no server for longer than its lease, writes nothing and is not found.
func CheckIdle(ctx context.Context, devs ...block.Device) error {
	var all []*suspect
	for _, d := range devs {
		if s := examine(d); s != nil {
			all = append(all, s)
		}
	}
	var watched []*suspect
	var limit time.Duration
	for _, s := range all {
		if !slices.ContainsFunc(all, func(o *suspect) bool { return o.isMeta && o.fsid == s.fsid }) {
			s.watch = watchTime // under a leader without stamps, only pulses show on the data device
		}
		if !s.dev.(shareable).IsOnlyOpener() {
			watched, limit = append(watched, s), max(limit, s.watch)
		}
	}
	for end := time.Now().Add(limit); time.Now().Before(end); {
		if err := pause(ctx); err != nil {
			return err
		}
		for _, s := range watched {
			now, err := readAround(s.dev)
			if err != nil {
				return block.Refuse(err, "%s may be in use, and cannot be watched: %v", s.dev.Name(), err)
			}
			if !bytes.Equal(now, s.head) {
				return s.inUse(now)
			}
		}
	}
	return nil
}

func (s *suspect) inUse(now head) error {
	writer := "a mount"
	if rids := now.writersSince(s.head, s.fsid); len(rids) > 0 {
		writer = fmt.Sprintf("mount %016x", uint64(rids[0]))
	}
	return block.Refuse(syscall.EBUSY, "%s is in use: %s of the volume with fsid %016x writes to it, on another host "+
		"or through another path: check the name of the device, or unmount that volume everywhere first",
		s.dev.Name(), writer, s.fsid)
}
