// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/fence/proof"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
	"scoutfs/quorum/slotaddr"
)

// ErrNoServer is the error if no slot advertises a running server. It matches
// syscall.ENOENT.
var ErrNoServer = fmt.Errorf("quorum: no slot advertises a running server: %w", syscall.ENOENT)

// ErrSlotStolen is the error if another mount has recorded BEGIN in this member's slot. It
// matches syscall.EIO.
var ErrSlotStolen = fmt.Errorf("quorum: another mount uses our slot: %w", syscall.EIO)

// ErrSuperseded is the error if another slot was elected in a greater term, or stands for election
// in one while a server starts. It matches syscall.ESHUTDOWN.
var ErrSuperseded = fmt.Errorf("quorum: another slot was elected in a greater term: %w", syscall.ESHUTDOWN)

// ErrReconfigured is the error if the volume's quorum slots or its format version were changed
// since it was mounted: this mount must not lead. It matches syscall.ESHUTDOWN.
var ErrReconfigured = fmt.Errorf("quorum: the volume was reconfigured since it was mounted here: %w", syscall.ESHUTDOWN)

// fencePoll is how often a server looks for its FENCE record.
const fencePoll = time.Millisecond

// A block that another opener is just writing can read torn, on some
// filesystems below a plain file: a bad checksum counts after this many reads.
const (
	tornReads = 5
	tornPause = 2 * time.Millisecond
)

// Leader is a slot that advertises a running server.
type Leader struct {
	Slot int
	Term format.Term
	Addr netip.AddrPort // the slot's address
	Rid  format.Rid     // the mount that was elected
}

// Suspect is a mount that was leader in an earlier term and did not record
// that it stopped: it may still be writing.
type Suspect struct {
	Rid  format.Rid
	Slot int
	Term format.Term
	Addr netip.AddrPort
}

// SlotAddr is the address of a slot. ok is false if the slot has none.
func SlotAddr(cfg *format.QuorumConfig, slot int) (addr netip.AddrPort, ok bool) {
	if slot < 0 || slot >= format.QuorumSlots || !cfg.Slots[slot].AddrPort().IsValid() {
		return netip.AddrPort{}, false
	}
	return cfg.Slots[slot].AddrPort(), true
}

// ReadSlot reads and checks the block of a slot. It blocks for I/O. Wrong bytes
// are a *format.CorruptError, after several reads.
func ReadSlot(dev block.Device, fsid uint64, slot int) (format.QuorumBlock, error) {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	return readSlot(dev, buf, fsid, slot)
}

func readSlot(dev block.Device, buf []byte, fsid uint64, slot int) (qb format.QuorumBlock, err error) {
	blkno := format.QuorumBlkno + format.Blkno(slot)
	for try := range tornReads {
		if try > 0 {
			time.Sleep(tornPause)
		}
		if err = block.ReadAt(dev, buf, int64(blkno)<<format.SmallShift); err != nil {
			return qb, fmt.Errorf("quorum: read block of slot %d: %w", slot, err)
		}
		var p *format.QuorumBlock
		if p, err = format.VerifyQuorumBlock(buf, dev.Name(), fsid, slot); err == nil {
			return *p, nil
		}
	}
	return qb, fmt.Errorf("quorum: read block of slot %d: %w", slot, err)
}

// writeEvent records an event in the own block: read, check that no other mount
// began to use the slot, change, write.
func writeEvent(dev block.Device, fsid uint64, slot, event int, rid format.Rid, term format.Term, ts time.Duration,
	keys *clusterkey.Ring) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	qb, err := readSlot(dev, buf, fsid, slot)
	if err != nil {
		return err
	}
	if err := putEvent(&qb, event, rid, term); err != nil {
		return fmt.Errorf("quorum: record %s in slot %d: %w", eventNames[event], slot, err)
	}
	qb.Events[event].Ts = format.Timespec{Sec: uint64(ts / time.Second), Nsec: uint32(ts % time.Second)}
	if err := writeSlot(dev, buf, &qb, slot, keys); err != nil {
		return fmt.Errorf("quorum: record %s in slot %d: %w", eventNames[event], slot, err)
	}
	return nil
}

// writeSlot writes a block through buf and flushes.
func writeSlot(dev block.Device, buf []byte, qb *format.QuorumBlock, slot int, keys *clusterkey.Ring) error {
	clear(buf)
	copy(buf, format.Bytes(qb))
	keys.Mark(buf)
	format.SetChecksum(buf)
	off := int64(format.QuorumBlkno+format.Blkno(slot)) << format.SmallShift
	return block.WriteFlushAt(dev, buf, off)
}

// EndSlot records that the last mount of a slot and its server have ended. It is for a mount
// that died and will not return to the slot. The caller must be sure of that, and that the
// volume is not mounted. EndSlot does nothing if the mount recorded its end itself.
func EndSlot(dev block.Device, super *format.Super, slot int) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	qb, err := readSlot(dev, buf, super.Hdr.Fsid, slot)
	if err != nil || !qb.InUse() {
		return err
	}
	qb.WriteNr++
	end := format.QuorumEvent{WriteNr: qb.WriteNr, Rid: qb.Events[format.QuorumBegin].Rid, Term: lastTerm(&qb)}
	qb.Events[format.QuorumStop], qb.Events[format.QuorumEnd] = end, end
	if err := writeSlot(dev, buf, &qb, slot, nil); err != nil {
		return fmt.Errorf("quorum: end slot %d: %w", slot, err)
	}
	return nil
}

// ResetSlot replaces the damaged block of a slot by one without a mount. The caller must be sure
// that the volume is not mounted. See doc/design/fencing.md#lost-quorum-blocks.
func ResetSlot(dev block.Device, super *format.Super, slot int) error {
	if err := proof.BlocksOf(dev, super).DropRequests(); err != nil {
		return fmt.Errorf("quorum: reset slot %d: %w", slot, err)
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	qb := format.QuorumBlock{Hdr: format.BlockHeader{
		Magic: format.MagicQuorum, Fsid: super.Hdr.Fsid, Seq: 1, Blkno: format.QuorumBlkno + format.Blkno(slot),
	}}
	// A leader writes stamps only after it has recorded FENCE, so a stamp is a copy of that event.
	if last := (&stamp.Pair{Meta: dev, Fsid: super.Hdr.Fsid}).Latest(); last.Term != 0 {
		for _, event := range []int{format.QuorumTerm, format.QuorumFence, format.QuorumStop} {
			qb.WriteNr++
			qb.Events[event] = format.QuorumEvent{WriteNr: qb.WriteNr, Rid: last.Rid, Term: last.Term}
		}
	}
	if err := writeSlot(dev, buf, &qb, slot, nil); err != nil {
		return fmt.Errorf("quorum: reset slot %d: %w", slot, err)
	}
	return nil
}

// putEvent puts an event into the own block, unless another mount has recorded BEGIN there.
//
// An older mount of the slot may have been leader without stopping, and not be fenced yet.
// Its FENCE event shows that as long as no STOP has a greater term. So a server that ended
// before it recorded its own FENCE gets no STOP: the ELECT of the older mount replaces its
// ELECT, and the next leader finds the older mount.
func putEvent(qb *format.QuorumBlock, event int, rid format.Rid, term format.Term) error {
	if begin := qb.Events[format.QuorumBegin].Rid; event != format.QuorumBegin && begin != rid {
		return fmt.Errorf("BEGIN is of rid %016x: %w", uint64(begin), ErrSlotStolen)
	}
	qb.WriteNr++
	fence := qb.Events[format.QuorumFence]
	if event == format.QuorumStop && fence.Rid != rid && fence.Term > qb.Events[format.QuorumStop].Term {
		event, rid, term = format.QuorumElect, fence.Rid, fence.Term
	}
	qb.Events[event] = format.QuorumEvent{WriteNr: qb.WriteNr, Rid: rid, Term: term}
	return nil
}

// Slots reads the blocks of all present slots. It blocks for I/O and fails if
// any block is unreadable.
func Slots(dev block.Device, super *format.Super) (blocks map[int]format.QuorumBlock, err error) {
	blocks = make(map[int]format.QuorumBlock)
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for slot := range format.QuorumSlots {
		if _, ok := SlotAddr(&super.Quorum, slot); !ok {
			continue
		}
		if blocks[slot], err = readSlot(dev, buf, super.Hdr.Fsid, slot); err != nil {
			return nil, err
		}
	}
	return blocks, nil
}

// advertises reports whether the mount of a block may run a server.
func advertises(qb *format.QuorumBlock) bool {
	return qb.Events[format.QuorumElect].Term > qb.Events[format.QuorumStop].Term
}

// FindServer returns the slot whose server is to be tried: the greatest term
// that was elected and not stopped. ErrNoServer if there is none. A wrong guess
// only costs a failed connect. It blocks for I/O. See doc/reference/protocol.md#finding-the-server.
func FindServer(dev block.Device, super *format.Super) (Leader, error) {
	blocks, err := Slots(dev, super)
	if err != nil {
		return Leader{}, err
	}
	best := Leader{Slot: -1}
	for slot := range format.QuorumSlots {
		qb, ok := blocks[slot]
		elect := qb.Events[format.QuorumElect]
		if !ok || !advertises(&qb) || elect.Term <= best.Term {
			continue
		}
		addr, _ := SlotAddr(&super.Quorum, slot)
		best = Leader{Slot: slot, Term: elect.Term, Addr: addr, Rid: elect.Rid}
	}
	if best.Slot < 0 {
		return Leader{}, ErrNoServer
	}
	return best, nil
}

// Suspects lists the earlier leaders that a new leader must have fenced before
// it touches the super, at most two for each slot. greaterTerm is true if some
// slot already recorded a greater term: the start must then be given up, since
// another member is or will be leader. Any unreadable block is an error, and so are other slots
// than those of super. It blocks for I/O. See doc/reference/protocol.md#earlier-leaders.
func Suspects(
	dev block.Device, super *format.Super, ownTerm format.Term, ownRid format.Rid,
) (list []Suspect, greaterTerm bool, err error) {
	blocks, err := Slots(dev, super)
	if err != nil {
		return nil, false, err
	}
	if err := checkConfig(dev, super); err != nil { // a member that has lost its slot must fence no leader
		return nil, false, err
	}
	list, greaterTerm = judge(blocks, ownTerm, ownRid)
	for i := range list {
		list[i].Addr, _ = SlotAddr(&super.Quorum, list[i].Slot)
	}
	return list, greaterTerm, nil
}

// judge is [Suspects] for blocks that were read, without the addresses.
func judge(
	blocks map[int]format.QuorumBlock, ownTerm format.Term, ownRid format.Rid,
) (list []Suspect, greaterTerm bool) {
	var fence format.Term
	for _, qb := range blocks {
		fence = max(fence, qb.Events[format.QuorumFence].Term)
		greaterTerm = greaterTerm || qb.Events[format.QuorumElect].Term > ownTerm ||
			qb.Events[format.QuorumTerm].Term > ownTerm
	}
	for slot := range format.QuorumSlots {
		qb, ok := blocks[slot]
		if !ok {
			continue
		}
		for _, ev := range unstopped(&qb) {
			if ev.Term == 0 || ev.Term < fence || ev.Term > ownTerm || ev.Rid == ownRid {
				continue
			}
			list = append(list, Suspect{Rid: ev.Rid, Slot: slot, Term: ev.Term})
		}
	}
	return list, greaterTerm
}

// unstopped returns the events of a block for leaders without STOP: the last one elected,
// and an older one if a newer mount of the same slot has overwritten its ELECT.
func unstopped(qb *format.QuorumBlock) (evs []format.QuorumEvent) {
	elect, fence, stop := qb.Events[format.QuorumElect], qb.Events[format.QuorumFence], qb.Events[format.QuorumStop]
	if elect.Term > stop.Term {
		evs = append(evs, elect)
	}
	if stop.Term < fence.Term && fence.Term < elect.Term {
		evs = append(evs, fence)
	}
	return evs
}

// MayWrite returns nil if the server of a leader may write the super block now. The server
// calls it before each such write. MayWrite waits until the leader's agent has recorded
// FENCE: before that, the next mount of the slot could overwrite ELECT, and later leaders
// would not find the server that they have to fence. The error is [ErrSuperseded] or
// [ErrSlotStolen] if another mount took over, [ErrReconfigured] if the volume has other slots
// than super, that of the device if the own block cannot be read, or that of ctx. MayWrite
// ignores blocks of other slots that cannot be read or verified.
// See doc/reference/protocol.md#split-brain.
func MayWrite(ctx context.Context, dev block.Device, super *format.Super, l Leader) error {
	for try := 1; ; try++ {
		blocks, err := slotsAtOnce(dev, super, l.Slot)
		ready := false
		if err == nil {
			ready, err = permit(blocks, l)
		}
		switch {
		case ready:
			return nil
		case errors.Is(err, ErrSuperseded), errors.Is(err, ErrSlotStolen), errors.Is(err, ErrReconfigured),
			err != nil && try >= tornReads:
			return fmt.Errorf("quorum: server of term %d: %w", l.Term, err)
		}
		if !syncs.Sleep(ctx, fencePoll) {
			return fmt.Errorf("quorum: server of term %d waits for its FENCE record: %w", l.Term, ctx.Err())
		}
	}
}

// permit judges the blocks for [MayWrite]. ready is false while FENCE is not
// recorded.
func permit(blocks map[int]format.QuorumBlock, l Leader) (ready bool, err error) {
	for slot, qb := range blocks {
		if slot != l.Slot && qb.Events[format.QuorumElect].Term > l.Term {
			return false, ErrSuperseded
		}
	}
	own := blocks[l.Slot]
	if own.Events[format.QuorumBegin].Rid != l.Rid {
		return false, ErrSlotStolen
	}
	f := own.Events[format.QuorumFence]
	return f.Rid == l.Rid && f.Term == l.Term, nil
}

// slotsAtOnce reads the blocks of all slots, and the super block, as one batch. Only
// the block of the own slot must be good.
func slotsAtOnce(dev block.Device, super *format.Super, own int) (map[int]format.QuorumBlock, error) {
	var ops []block.Op
	var slots []int
	for slot := range format.QuorumSlots {
		if _, ok := SlotAddr(&super.Quorum, slot); ok {
			off := int64(format.QuorumBlkno+format.Blkno(slot)) << format.SmallShift
			ops = append(ops, block.Op{Off: off, Buf: block.AlignedBuf(format.SmallSize)})
			slots = append(slots, slot)
		}
	}
	ops = append(ops, block.Op{Off: block.SuperOff, Buf: block.AlignedBuf(format.SmallSize)})
	_ = dev.Do(ops) // each operation carries its own error
	blocks := make(map[int]format.QuorumBlock, len(slots))
	now := &ops[len(slots)]
	bad := reconfigured(now, super)
	block.FreeBuf(now.Buf)
	for i, slot := range slots {
		err := ops[i].Err
		if err == nil {
			var qb *format.QuorumBlock
			if qb, err = format.VerifyQuorumBlock(ops[i].Buf, dev.Name(), super.Hdr.Fsid, slot); err == nil {
				blocks[slot] = *qb
			}
		}
		if slot == own && bad == nil {
			bad = err
		}
		block.FreeBuf(ops[i].Buf)
	}
	return blocks, bad
}

// reconfigured compares the super block that op has read with that of the mount. It ignores a
// super block that cannot be read.
func reconfigured(op *block.Op, super *format.Super) error {
	if op.Err != nil {
		return nil
	}
	now, err := format.VerifySuper(op.Buf, "")
	if err == nil && now.Hdr.Fsid == super.Hdr.Fsid &&
		(now.Quorum.Version != super.Quorum.Version || now.FmtVers != super.FmtVers) {
		return ErrReconfigured
	}
	return nil
}

// checkConfig fails with [ErrReconfigured] if the volume has other slots or another format
// version than when it was mounted. An offline tool changes them only if each BEGIN has an END.
// If a member records BEGIN and then reads the old configuration, the tool sees the BEGIN or
// changes the volume afterwards. In the latter case the next check fails: there is one before
// each election.
func checkConfig(dev block.Device, super *format.Super) error {
	ops := []block.Op{{Off: block.SuperOff, Buf: block.AlignedBuf(format.SmallSize)}}
	defer block.FreeBuf(ops[0].Buf)
	_ = dev.Do(ops) // the operation carries its own error
	return reconfigured(&ops[0], super)
}

// startState reads the greatest term of any event, and whether another slot advertises a
// server. It counts unreadable blocks and ignores them otherwise. It also ignores an ELECT in
// the own slot, whose mount has ended, and one of a mount that is proven dead. dead may be nil.
func startState(
	dev block.Device, super *format.Super, own int, dead func(format.Rid) bool,
) (term format.Term, seen bool, invalid int) {
	for slot := range format.QuorumSlots {
		if _, ok := SlotAddr(&super.Quorum, slot); !ok {
			continue
		}
		qb, err := ReadSlot(dev, super.Hdr.Fsid, slot)
		if err != nil {
			invalid++
			continue
		}
		term = max(term, lastTerm(&qb))
		rid := qb.Events[format.QuorumElect].Rid
		if slot != own && advertises(&qb) && (dead == nil || !dead(rid)) {
			seen = true
		}
	}
	return term, seen, invalid
}

// lastTerm is the greatest term of any event of a block.
func lastTerm(qb *format.QuorumBlock) (term format.Term) {
	for _, ev := range qb.Events {
		if ev.Rid != 0 {
			term = max(term, ev.Term)
		}
	}
	return term
}

// Unicast reports whether a member can have the address.
func Unicast(ip netip.Addr) bool { return slotaddr.Unicast(ip) }

// Validate checks the table of slots for a member with the given slot. The
// error matches syscall.EINVAL and says what is wrong in one line.
// See doc/reference/protocol.md#quorum-slots.
func Validate(cfg *format.QuorumConfig, slot int) error {
	seen := make(map[netip.AddrPort]int)
	bad := func(f string, args ...any) error {
		return fmt.Errorf("quorum: %s: %w", fmt.Sprintf(f, args...), syscall.EINVAL)
	}
	for nr := range format.QuorumSlots {
		addr, ok := SlotAddr(cfg, nr)
		if !ok {
			continue
		}
		ip := addr.Addr()
		switch {
		case !Unicast(ip):
			return bad("address %s of slot %d is not unicast", ip, nr)
		case addr.Port() == 0 || addr.Port() == 65535:
			return bad("slot %d has invalid port %d", nr, addr.Port())
		}
		if other, dup := seen[addr]; dup {
			return bad("slots %d and %d have the same address %s", other, nr, addr)
		}
		seen[addr] = nr
	}
	if err := slotaddr.CheckFamily(cfg); err != nil {
		return bad("%v", err)
	}
	if len(seen) == 0 {
		return bad("no slot is configured")
	}
	if _, ok := SlotAddr(cfg, slot); !ok {
		return bad("slot %d is not configured", slot)
	}
	return nil
}
