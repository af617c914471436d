// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package stamp marks both devices of a mounted volume. The leader writes a [Stamp] to both each
// second, and the other mounts write a pulse. Stamps show whether two devices have the same
// history, and stamps and pulses show through any path that mounts live. See
// doc/reference/format.md#stamps-and-pulses and doc/design/fencing.md#stamps.
package stamp

import (
	"encoding/binary"
	"errors"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// Interval is the time between two stamps, and between two pulses of a mount.
const Interval = time.Second

// The 4 KiB blocks. On the data device each slot has a stamp of its own, so that a late write of
// an earlier leader cannot replace a newer stamp.
const (
	metaPulse  format.Blkno = 9
	metaStamp  format.Blkno = 10
	dataStamps format.Blkno = 17
	dataPulses              = dataStamps + format.QuorumSlots
	pulseCount              = 16

	headSize = int(dataPulses+pulseCount) * format.SmallSize // has all of them

	stampMagic format.Magic = 0x706d7453
	pulseMagic format.Magic = 0x736c7550

	bodyOff = 32 // where the body of a block begins, after its header
)

// State names the contents of a volume between two stamps that record changes. The zero value is
// that of a volume without stamps.
type State struct {
	Branch  uint64 // random; new with the first change under each leader
	Changed uint64 // Beat of the stamp that recorded the last change
}

// Stamp is what a leader writes. It fits into one sector, so that no power cut tears it.
type Stamp struct {
	Beat uint64 // grows with each stamp of the volume; 0: there is no stamp
	Rid  format.Rid
	Term format.Term
	Slot uint64
	Time int64 // the leader's clock, in seconds since 1970

	State        State
	Parent       State  // what the metadata device had before State
	ParentBranch uint64 // the branch before that of State

	MetaSeq uint64    // seq of the metadata device's super block when State began
	DataSeq uint64    // seq of the data device's super block, which grows when that device is replaced
	Paths   [2]uint64 // see PathID; of the metadata and the data device
	Closed  bool      // the last mount has unmounted
}

// errDamaged says that a block has the magic number of a stamp or pulse, and a wrong checksum.
var errDamaged = errors.New("stamp: the block is damaged")

func offset(b format.Blkno) int64 { return int64(b) << format.SmallShift }

func write(d block.Device, h format.BlockHeader, body any) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	clear(buf)
	if _, err := binary.Encode(buf[bodyOff:], binary.LittleEndian, body); err != nil {
		return err
	}
	format.FillHeader(buf, h)
	return block.WriteAt(d, buf, offset(h.Blkno))
}

func read(d block.Device, want format.BlockHeader, body any) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(d, buf, offset(want.Blkno)); err != nil {
		return err
	}
	return decode(buf, want, body)
}

// decode leaves body as it is if the block holds something other than want.
func decode(b []byte, want format.BlockHeader, body any) error {
	h, _ := format.Load[format.BlockHeader](b)
	if h.Magic != want.Magic {
		return nil
	}
	if h.CRC != format.Checksum(b[:format.SmallSize]) {
		return errDamaged
	}
	if h.Fsid != want.Fsid || h.Blkno != want.Blkno {
		return nil
	}
	_, err := binary.Decode(b[bodyOff:], binary.LittleEndian, body)
	return err
}

func stampHeader(fsid uint64, b format.Blkno) format.BlockHeader {
	return format.BlockHeader{Magic: stampMagic, Fsid: fsid, Seq: 1, Blkno: b}
}

// Pair is the two devices of a volume.
type Pair struct {
	Meta, Data block.Device
	Fsid       uint64
	Paths      [2]uint64 // see PathID; of Meta and Data
}

// NewPair returns the pair of two devices whose names are their paths.
func NewPair(meta, data block.Device, fsid uint64) *Pair {
	return &Pair{Meta: meta, Data: data, Fsid: fsid, Paths: [2]uint64{PathID(meta.Name()), PathID(data.Name())}}
}

func (p *Pair) readMeta() (s Stamp, err error) {
	err = read(p.Meta, stampHeader(p.Fsid, metaStamp), &s)
	return s, err
}

// Latest returns the stamp of the metadata device, or the zero value if it cannot be read.
func (p *Pair) Latest() Stamp {
	s, _ := p.readMeta()
	return s
}

// Erase removes the stamp of the metadata device of a volume that is not mounted. The seq of its
// super block then decides whether the device is stale.
func Erase(meta block.Device, fsid uint64) error {
	if err := write(meta, stampHeader(fsid, metaStamp), new(Stamp)); err != nil {
		return err
	}
	return meta.Flush()
}

// dataSide is what a data device says about itself.
type dataSide struct {
	seq     uint64 // the seq of the device's super block
	newest  Stamp
	damaged [format.QuorumSlots]bool
}

func (p *Pair) readData() (dataSide, error) {
	buf := block.AlignedBuf(int(offset(dataPulses - format.SuperBlkno)))
	defer block.FreeBuf(buf)
	if err := block.ReadAt(p.Data, buf, block.SuperOff); err != nil {
		return dataSide{}, err
	}
	return decodeData(buf, p.Fsid), nil
}

// decodeData takes the bytes of a data device from its super block on.
func decodeData(b []byte, fsid uint64) (d dataSide) {
	// Garbage must not count: the seq of a super block that replaces it has to be greater.
	if super, err := format.VerifySuper(b[:format.SmallSize], ""); err == nil {
		d.seq = super.Seq
	}
	for slot := range d.damaged {
		var s Stamp
		blkno := dataStamps + format.Blkno(slot)
		d.damaged[slot] = decode(b[offset(blkno-format.SuperBlkno):], stampHeader(fsid, blkno), &s) != nil
		if s.Beat > d.newest.Beat || s.Beat == d.newest.Beat && s.Term > d.newest.Term {
			d.newest = s
		}
	}
	return d
}
