// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"cmp"
	"fmt"
	"slices"

	"scoutfs/format"
)

// This file keeps two copies of the super block on the metadata device. Each write of the super
// block also replaces the older copy, in the same batch. So one copy is whole after a power cut,
// and both are after a write that was flushed. See doc/reference/format.md#spare-super-blocks.
//
// Callers pass the buffers, which must be aligned for direct I/O.

const (
	// SpareBlkno is the first of the two 4 KiB blocks.
	SpareBlkno format.Blkno = 11
	// SupersReadSize is the size of the buffer of [ReadSpares]: from there to the last quorum
	// block.
	SupersReadSize = int(format.QuorumBlkno+format.QuorumSlots-SpareBlkno) * format.SmallSize
	// SpareWriteSize is the size of the buffer of [SpareKeeper.Write].
	SpareWriteSize = 3 * format.SmallSize

	spareMagic format.Magic = 0x72617053

	electionsOff  = 32 // the smallOffset of Spare.Elections in a block
	spareSuperOff = 40
)

// Spare is a valid spare.
type Spare struct {
	Super      format.Super
	Generation uint64 // one more with each write; its lowest bit is the sparePlace
	Elections  uint64 // Supers.Elections when its writer began
}

// Supers is what a device has in the blocks around its super block.
type Supers struct {
	Primary []byte  // the super block as it was read, valid or not; zeros if it cannot be read
	Copies  []Spare // the spares that were found, of any volume, the newest first

	quorum []byte
}

// ReadSpares reads the state through buf, which the result refers to. Blocks that cannot be read
// count as zeros. It fails if none can be read.
func ReadSpares(d Device, buf []byte) (*Supers, error) {
	if err := d.Do([]Op{{Off: smallOffset(SpareBlkno), Buf: buf}}); err != nil {
		if !readEach(d, buf) {
			return nil, err
		}
	}
	at := func(b format.Blkno) []byte { return buf[smallOffset(b-SpareBlkno):] }
	s := &Supers{Primary: at(format.SuperBlkno)[:format.SmallSize], quorum: at(format.QuorumBlkno)}
	for b := SpareBlkno; b < SpareBlkno+2; b++ {
		if c, ok := decodeSpare(at(b)[:format.SmallSize], b); ok {
			s.Copies = append(s.Copies, c)
		}
	}
	slices.SortFunc(s.Copies, func(a, b Spare) int { return cmp.Compare(b.Generation, a.Generation) })
	return s, nil
}

func readEach(d Device, buf []byte) (some bool) {
	var ops []Op
	for b := range slices.Chunk(buf, format.SmallSize) {
		ops = append(ops, Op{Off: smallOffset(SpareBlkno + format.Blkno(len(ops))), Buf: b})
	}
	_ = d.Do(ops) // each has its own error
	for i := range ops {
		some = some || ops[i].Err == nil
		if ops[i].Err != nil {
			clear(ops[i].Buf)
		}
	}
	return some
}

func smallOffset(b format.Blkno) int64 { return int64(b) << format.SmallShift }

func sparePlace(generation uint64) format.Blkno { return SpareBlkno + format.Blkno(generation&1) }

func decodeSpare(b []byte, blkno format.Blkno) (c Spare, ok bool) {
	h, _ := format.Load[format.BlockHeader](b)
	if format.VerifyHeader(b, format.BlockHeader{Magic: spareMagic, Fsid: h.Fsid, Seq: h.Seq, Blkno: blkno}) != nil {
		return c, false
	}
	c.Generation, c.Elections = h.Seq, order.Uint64(b[electionsOff:])
	c.Super, _ = format.Load[format.Super](b[spareSuperOff:])
	_, err := format.VerifySuper(SuperBytes(&c.Super), "")
	return c, err == nil && c.Super.IsMeta()
}

// SuperBytes returns the 4 KiB of a super block.
func SuperBytes(s *format.Super) []byte {
	b := make([]byte, format.SmallSize)
	copy(b, format.Bytes(s))
	return b
}

// Elections is a number that changes with each election of a leader, by any program. known is false
// if a quorum block is damaged.
func (s *Supers) Elections(fsid uint64) (sum uint64, known bool) {
	known = true
	for slot := range format.QuorumSlots {
		if q, err := s.slot(fsid, slot); err == nil {
			sum += q.Events[format.QuorumElect].WriteNr
		} else {
			known = false
		}
	}
	return sum, known
}

// DamagedSlots returns the slots whose quorum blocks are damaged, also those without an address.
func (s *Supers) DamagedSlots(fsid uint64) (slots []int) {
	for slot := range format.QuorumSlots {
		if _, err := s.slot(fsid, slot); err != nil {
			slots = append(slots, slot)
		}
	}
	return slots
}

func (s *Supers) slot(fsid uint64, slot int) (*format.QuorumBlock, error) {
	return format.VerifyQuorumBlock(s.quorum[slot*format.SmallSize:][:format.SmallSize], "", fsid, slot)
}

// SpareKeeper is what the one writer of a volume's super block knows of the copies. The zero value
// writes no copy.
type SpareKeeper struct {
	next      uint64 // the generation of the next write
	copies    uint64 // how many copies the next write makes: two if there is none yet
	elections uint64
}

// FirstSpareKeeper returns the keeper of a new volume.
func FirstSpareKeeper() SpareKeeper { return SpareKeeper{copies: 2} }

// Keeper begins the writes that follow the super block current.
func (s *Supers) Keeper(current *format.Super) SpareKeeper {
	k := FirstSpareKeeper()
	k.elections, _ = s.Elections(current.Hdr.Fsid)
	for _, c := range s.Copies {
		// A newer copy than that of the current super block is of a write that did not finish.
		if c.Super.Hdr.Fsid == current.Hdr.Fsid && (k.copies == 2 || c.Super == *current) {
			k.next, k.copies = c.Generation+1, 1
		}
	}
	return k
}

// Write sets the checksum of a super block, writes it with its copy, and flushes the device. After
// an error the next write replaces the same copy.
func (k *SpareKeeper) Write(d Device, buf []byte, s *format.Super) error {
	err := d.Do(k.ops(buf, s))
	if err == nil {
		err = d.Flush()
	}
	if err != nil {
		return fmt.Errorf("write super: %w", err)
	}
	k.next, k.copies = k.next+k.copies, min(k.copies, 1)
	return nil
}

func (k *SpareKeeper) ops(buf []byte, s *format.Super) []Op {
	clear(buf[:(1+k.copies)*format.SmallSize])
	primary := buf[:format.SmallSize]
	copy(primary, format.Bytes(s))
	s.Hdr.CRC = format.Checksum(primary)
	copy(primary, format.Bytes(&s.Hdr))
	ops := append(make([]Op, 0, 3), Op{Write: true, Off: smallOffset(format.SuperBlkno), Buf: primary})
	for gen := k.next; gen < k.next+k.copies; gen++ {
		b := buf[len(ops)*format.SmallSize:][:format.SmallSize]
		order.PutUint64(b[electionsOff:], k.elections)
		copy(b[spareSuperOff:], format.Bytes(s))
		format.FillHeader(b, format.BlockHeader{Magic: spareMagic, Fsid: s.Hdr.Fsid, Seq: gen, Blkno: sparePlace(gen)})
		ops = append(ops, Op{Write: true, Off: smallOffset(sparePlace(gen)), Buf: b})
	}
	return ops
}
