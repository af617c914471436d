// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package farspare keeps a copy of the metadata device's super block on the data device, where it
// outlives an accident at the start of the metadata device. The copy has blocks that no program
// allocates, which the metadata device lacks beyond its first 128 KiB. See
// doc/reference/format.md#the-far-spare.
package farspare

import (
	"encoding/binary"
	"fmt"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// Blkno is the first of two 4 KiB blocks, which are written in turn. So a torn write, or a late one
// of an earlier leader, leaves a copy.
const Blkno format.Blkno = 48

const (
	magic format.Magic = 0x53726146

	timeOff  = 32 // the offset of Copy.Time in a block
	flagsOff = 40
	superOff = 48

	flagFinished = 1
	flagKeyed    = 2
)

// Copy is a far spare.
type Copy struct {
	Super    format.Super
	Time     time.Time // the time when Super was the state of the volume
	Finished bool      // Super was durable on the metadata device before the copy was written
	Keyed    bool      // the volume had a cluster key

	generation uint64 // one more with each write; its lowest bit is the place
}

func offset(b format.Blkno) int64 { return int64(b) << format.SmallShift }

// IsAt reports whether a copy lies at an offset of the data device.
func IsAt(off int64) bool { return off == offset(Blkno) || off == offset(Blkno+1) }

// Read returns the newest valid copy of a volume, or nil. It fails if neither block can be read.
func Read(data block.Device, fsid uint64) (*Copy, error) {
	buf := block.AlignedBuf(2 * format.SmallSize)
	defer block.FreeBuf(buf)
	ops := []block.Op{
		{Off: offset(Blkno), Buf: buf[:format.SmallSize]},
		{Off: offset(Blkno + 1), Buf: buf[format.SmallSize:]},
	}
	err := data.Do(ops)
	if ops[0].Err != nil && ops[1].Err != nil {
		return nil, fmt.Errorf("read the far spare of the super block: %w", err)
	}
	var newest *Copy
	for i, op := range ops {
		if op.Err != nil {
			continue
		}
		c := decode(op.Buf, fsid, Blkno+format.Blkno(i))
		if c != nil && (newest == nil || c.generation > newest.generation) {
			newest = c
		}
	}
	return newest, nil
}

func decode(b []byte, fsid uint64, blkno format.Blkno) *Copy {
	h, _ := format.Load[format.BlockHeader](b)
	if format.VerifyHeader(b, format.BlockHeader{Magic: magic, Fsid: fsid, Seq: h.Seq, Blkno: blkno}) != nil {
		return nil
	}
	c := &Copy{
		Time:     time.Unix(int64(binary.LittleEndian.Uint64(b[timeOff:])), 0),
		Finished: b[flagsOff]&flagFinished != 0, Keyed: b[flagsOff]&flagKeyed != 0, generation: h.Seq,
	}
	c.Super, _ = format.Load[format.Super](b[superOff:])
	primary := block.SuperBytes(&c.Super)
	format.SetChecksum(primary)
	s, err := format.VerifySuper(primary, "")
	if err != nil || !s.IsMeta() || s.VerifyRoots("") != nil {
		return nil
	}
	c.Super = *s
	return c
}

// keeper writes the copies of one writer.
type keeper struct {
	data block.Device
	next uint64 // the generation of the next write; 0 until the device was read
}

// put writes a copy, and flushes it if it is finished. After an error the next call replaces the
// same block.
func (k *keeper) put(c *Copy) error {
	if k.next == 0 {
		last, err := Read(k.data, c.Super.Hdr.Fsid)
		if err != nil {
			return err
		}
		k.next = 1
		if last != nil {
			k.next = last.generation + 1
		}
	}
	b := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(b)
	blkno := Blkno + format.Blkno(k.next&1)
	c.encode(b)
	format.FillHeader(b, format.BlockHeader{Magic: magic, Fsid: c.Super.Hdr.Fsid, Seq: k.next, Blkno: blkno})
	err := block.WriteAt(k.data, b, offset(blkno))
	if err == nil && c.Finished {
		err = k.data.Flush()
	}
	if err != nil {
		return fmt.Errorf("write the far spare of the super block: %w", err)
	}
	k.next++
	return nil
}

func (c *Copy) encode(b []byte) {
	clear(b)
	binary.LittleEndian.PutUint64(b[timeOff:], uint64(c.Time.Unix()))
	if c.Finished {
		b[flagsOff] |= flagFinished
	}
	if c.Keyed {
		b[flagsOff] |= flagKeyed
	}
	copy(b[superOff:], format.Bytes(&c.Super))
	clear(b[superOff:][:4]) // a commit hands its super block over before that has a checksum
}

// Write stores a copy for a volume that is not mounted.
func Write(data block.Device, c *Copy) error { return (&keeper{data: data}).put(c) }
