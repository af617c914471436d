// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// FirstBlkno is the first of the two 4 KiB blocks of the metadata device that each hold the state.
const FirstBlkno format.Blkno = 13

// Structure names the blocks in findings of the checker.
const Structure = "cluster key"

// A block without a secret has a magic of its own. So a torn write of such a block is not taken for
// a damaged key.
const (
	magicKey format.Magic = 0x79654b63
	magicOff format.Magic = 0x66664f63
)

// stored is the beginning of a block; the rest is zero. Hdr.Seq is the generation.
type stored struct {
	Hdr               format.BlockHeader
	UUID              [16]byte
	Mode              uint64 // index of modes
	Current, Previous key
}

// ErrDamaged says that a volume has a key, but no block from which it can be read.
var ErrDamaged = fmt.Errorf("both blocks of the cluster key are damaged: %w", syscall.EUCLEAN)

// Blocks are the key blocks of a volume.
type Blocks struct {
	Dev  block.Device
	Fsid uint64
	UUID [16]byte
}

// BlocksOf returns the key blocks on a metadata device with that super block.
func BlocksOf(dev block.Device, s *format.Super) Blocks { return Blocks{dev, s.Hdr.Fsid, s.UUID} }

// Copy is one of the two blocks.
type Copy struct {
	Blkno   format.Blkno
	State   State // zero unless the block is valid
	Damaged bool  // it has had a key of this volume
	Err     error // the error from reading the block
}

// IsValid reports whether the block has a state.
func (c *Copy) IsValid() bool { return c.State.generation != 0 }

// Copies are both blocks.
type Copies [2]Copy

// newest returns the index of the copy that counts.
func (c *Copies) newest() int {
	if c[1].State.generation > c[0].State.generation {
		return 1
	}
	return 0
}

// State returns the newest valid state. The error is [ErrDamaged], or that of the device.
func (c *Copies) State() (State, error) {
	switch best := &c[c.newest()]; {
	case best.IsValid():
		return best.State, nil
	case c[0].Err != nil:
		return State{}, c[0].Err
	case c[1].Err != nil:
		return State{}, c[1].Err
	case c[0].Damaged || c[1].Damaged:
		return State{}, ErrDamaged
	}
	return State{}, nil
}

// A block that another host is writing can read torn, so damage counts after several reads.
const (
	tornReads = 5
	tornPause = 2 * time.Millisecond
)

// Read reads both blocks.
func (b Blocks) Read() (c Copies) {
	buf := block.AlignedBuf(2 * format.SmallSize)
	defer block.FreeBuf(buf)
	for try := 1; ; try++ {
		ops := []block.Op{
			{Off: offset(0), Buf: buf[:format.SmallSize]},
			{Off: offset(1), Buf: buf[format.SmallSize:]},
		}
		_ = b.Dev.Do(ops) // the operations have the errors
		for i, op := range ops {
			c[i] = Copy{Blkno: FirstBlkno + format.Blkno(i), Err: op.Err}
			if op.Err == nil {
				c[i].State, c[i].Damaged = b.decode(op.Buf, c[i].Blkno)
			}
		}
		clear(buf) // the buffer is reused for other data
		if _, err := c.State(); !errors.Is(err, ErrDamaged) || try == tornReads {
			return c
		}
		time.Sleep(tornPause)
	}
}

// Load returns the state. It also finds that both blocks were overwritten completely, if a quorum
// block shows that its member has used a key.
func (b Blocks) Load(cfg *format.QuorumConfig) (State, error) {
	c := b.Read()
	s, err := c.State()
	if err != nil || s.generation != 0 {
		return s, err
	}
	if !slices.ContainsFunc(b.Members(cfg), func(m Member) bool { return m.usedKey }) {
		return s, nil
	}
	c = b.Read() // the key may have been turned on since the first read
	if s, err = c.State(); err == nil && s.generation == 0 {
		err = ErrDamaged
	}
	return s, err
}

func offset(i int) int64 { return int64(FirstBlkno+format.Blkno(i)) << format.SmallShift }

// decode returns the state of a valid block. Any two of magic, fsid and uuid show that an invalid
// block has had a key of this volume.
func (b Blocks) decode(buf []byte, blkno format.Blkno) (s State, damaged bool) {
	var st stored
	_, _ = binary.Decode(buf, binary.LittleEndian, &st) // the block is long enough
	whole := st.Hdr.CRC == format.Checksum(buf)
	magic, fsid, uuid := st.Hdr.Magic == magicKey, st.Hdr.Fsid == b.Fsid, st.UUID == b.UUID
	if whole && !(fsid && uuid) {
		return State{}, false // an earlier volume has left this block
	}
	if whole && st.Mode < uint64(len(modes)) {
		s = State{generation: st.Hdr.Seq, current: st.Current, previous: st.Previous}
		s.changing = modes[st.Mode].IsChanging()
		want := b.encode(s, blkno)
		want.Hdr.CRC = st.Hdr.CRC
		if st == want && s.generation != 0 {
			return s, false
		}
	}
	return State{}, magic && (fsid || uuid) || fsid && uuid && st.Hdr.Magic != magicOff
}

func (b Blocks) encode(s State, blkno format.Blkno) stored {
	st := stored{
		Hdr:  format.BlockHeader{Magic: magicKey, Fsid: b.Fsid, Seq: s.generation, Blkno: blkno},
		UUID: b.UUID, Mode: uint64(slices.Index(modes, s.Mode())), Current: s.current, Previous: s.previous,
	}
	if s.Mode() == Off {
		st.Hdr.Magic = magicOff
	}
	return st
}

// write stores s in both blocks, in the older one first. After a crash the device has s or the
// state before.
func (b Blocks) write(s State) error {
	c := b.Read()
	old, err := c.State()
	if err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	last := c.newest()
	if s.generation == 1 && old.generation == 0 && s.Mode() != Off {
		// Without a valid block beside it, a torn first key would look like damage.
		last = 1 // a reader takes the first copy if both have the same generation
		if err := b.writeOne(State{generation: 1}, last); err != nil {
			return err
		}
	}
	if err := b.writeOne(s, 1-last); err != nil {
		return err
	}
	return b.writeOne(s, last)
}

func (b Blocks) writeOne(s State, i int) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	defer clear(buf)
	st := b.encode(s, FirstBlkno+format.Blkno(i))
	clear(buf)
	_, _ = binary.Encode(buf, binary.LittleEndian, &st) // the block is long enough
	format.SetChecksum(buf)
	return block.WriteFlushAt(b.Dev, buf, offset(i))
}

// Change applies op in one step, which is right only while no mount uses the key. It replaces
// damaged blocks, and drops a change that was interrupted.
func (b Blocks) Change(cfg *format.QuorumConfig, op Op) (State, error) {
	old, err := b.Load(cfg)
	damaged := errors.Is(err, ErrDamaged)
	if err != nil && !damaged {
		return old, err
	}
	if damaged {
		old.generation = 1 // this is no first key, before which write would store "off"
	}
	next := old.Finish()
	switch {
	case op == OpOff && old.generation == 0:
		return old, nil
	case op == OpOff:
		next.current = key{}
	case op == OpRotate && old.Mode() == Off && !damaged:
		return old, errNoKey
	case op == OpRotate || next.current.isPlain():
		next.current = newKey(next.generation)
	}
	return next, b.write(next)
}
