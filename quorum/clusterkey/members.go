// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
)

// A member that supports keys marks its quorum block, in the padding that ends its BEGIN event. The
// mark depends on the write number and the rid of that event, so it is void once another program
// has recorded BEGIN. The padding of the next event says in the same way that the member can replay
// intent records.
const (
	beginOff   = 40
	markOff    = beginOff + 36
	replaysOff = markOff + 40

	markPlain   = 0x66664f6d
	markKeyed   = 0x79654b6d
	markReplays = 0x676f4c6d
)

func markBase(quorumBlock []byte) uint32 { return format.CRC32C(quorumBlock[beginOff:][:16]) }

// Mark marks a quorum block before its checksum is set. A nil ring leaves the block as it is.
func (r *Ring) Mark(quorumBlock []byte) {
	if r == nil {
		return
	}
	mark := uint32(markPlain)
	if r.State().Mode() == On {
		mark = markKeyed
	}
	binary.LittleEndian.PutUint32(quorumBlock[markOff:], mark^markBase(quorumBlock))
	binary.LittleEndian.PutUint32(quorumBlock[replaysOff:], markReplays^markBase(quorumBlock))
}

// Member is the last mount of a quorum slot.
type Member struct {
	Slot int
	Addr netip.AddrPort
	Rid  format.Rid // 0 if the slot was never used

	Replays bool // its program can replay intent records

	inUse, knowsKeys, usedKey bool
	elected                   format.Term
}

// MayBeModule reports whether the slot was last used by a program that knows no keys.
func (m *Member) MayBeModule() bool { return m.Rid != 0 && !m.knowsKeys }

// Members returns the slots whose blocks can be read.
func (b Blocks) Members(cfg *format.QuorumConfig) (list []Member) {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for slot := range cfg.Slots {
		if !cfg.Slots[slot].AddrPort().IsValid() {
			continue
		}
		if block.ReadAt(b.Dev, buf, int64(format.QuorumBlkno+format.Blkno(slot))<<format.SmallShift) != nil {
			continue
		}
		qb, err := format.VerifyQuorumBlock(buf, b.Dev.Name(), b.Fsid, slot)
		if err != nil {
			continue
		}
		mark := binary.LittleEndian.Uint32(buf[markOff:]) ^ markBase(buf)
		list = append(list, Member{
			Slot: slot, Addr: cfg.Slots[slot].AddrPort(), Rid: qb.Events[format.QuorumBegin].Rid,
			inUse: qb.InUse(), knowsKeys: mark == markPlain || mark == markKeyed, usedKey: mark == markKeyed,
			elected: qb.Events[format.QuorumElect].Term,
			Replays: binary.LittleEndian.Uint32(buf[replaysOff:])^markBase(buf) == markReplays,
		})
	}
	return list
}

// IgnoringKey returns the members that run the volume without regard to its key: those without key
// support that have not unmounted, if the last leader was elected in the slot of such a program.
func IgnoringKey(members []Member) []Member {
	var leader Member
	for _, m := range members {
		if m.elected > leader.elected {
			leader = m
		}
	}
	if leader.elected == 0 || leader.knowsKeys {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !m.inUse || m.knowsKeys })
}

// IsIgnored reports whether the volume is in use, but only by members without key support. No
// server then reads or writes the key blocks.
func IsIgnored(members []Member) bool {
	return len(IgnoringKey(members)) > 0 &&
		!slices.ContainsFunc(members, func(m Member) bool { return m.inUse && m.knowsKeys })
}

// IgnoredError says that a mount cannot use the key, because other mounts run without it.
func IgnoredError(device, others string) error {
	return block.Refuse(syscall.ENOKEY, "%[1]s has a cluster key, but %[2]s runs the volume without key support: "+
		"unmount there first, or run scoutfs cluster-key off --offline %[1]s, which works beside such mounts",
		device, others)
}

// KnowsKeys is false for the original and for releases without key support.
func (m Member) KnowsKeys() bool { return m.knowsKeys }

// String names the mount and its place.
func (m Member) String() string {
	return fmt.Sprintf("mount %016x of quorum slot %d (%s)", uint64(m.Rid), m.Slot, m.Addr)
}
