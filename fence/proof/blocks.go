// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// This file reads and writes the two blocks of the metadata device through which hosts
// tell each other which mounts are dead, and which ones the leader cannot fence. The device is the
// channel because it needs no leader, outlasts every process, and takes writes only from hosts that
// are trusted with the whole volume. See doc/reference/format.md#fence-blocks.

// The 4 KiB blocks.
const (
	DeadBlkno     format.Blkno = 7
	RequestsBlkno format.Blkno = 8
)

const magic format.Magic = 0x636e6546

// head is the beginning of each block. The entries follow it.
type head struct {
	Hdr   format.BlockHeader
	UUID  [16]byte
	Count uint64
}

const headSize = 56

// Blocks are the fence blocks of a volume.
type Blocks struct {
	dev  block.Device
	fsid uint64
	uuid [16]byte
}

// BlocksOf returns the fence blocks on a metadata device with that super block.
func BlocksOf(dev block.Device, s *format.Super) Blocks { return Blocks{dev, s.Hdr.Fsid, s.UUID} }

// capacity is how many entries fit into a block.
func capacity[T any]() int { return (format.SmallSize - headSize) / binary.Size(new(T)) }

// read returns no entries for a block that is torn, damaged, or of another volume.
func read[T any](b Blocks, blkno format.Blkno) (seq uint64, list []T, err error) {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(b.dev, buf, int64(blkno)<<format.SmallShift); err != nil {
		return 0, nil, fmt.Errorf("read fence block %d: %w", blkno, err)
	}
	var h head
	_, _ = binary.Decode(buf, binary.LittleEndian, &h) // the block is long enough
	want := format.BlockHeader{CRC: format.Checksum(buf), Magic: magic, Fsid: b.fsid, Seq: h.Hdr.Seq, Blkno: blkno}
	if h.Hdr != want || h.UUID != b.uuid || h.Count > uint64(capacity[T]()) {
		return 0, nil, nil
	}
	list = make([]T, h.Count)
	_, _ = binary.Decode(buf[headSize:], binary.LittleEndian, list) // the count fits
	return h.Hdr.Seq, list, nil
}

// write stores the last entries of list that fit.
func write[T any](b Blocks, blkno format.Blkno, seq uint64, list []T) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	clear(buf)
	list = list[max(len(list)-capacity[T](), 0):]
	h := head{format.BlockHeader{Magic: magic, Fsid: b.fsid, Seq: seq, Blkno: blkno}, b.uuid, uint64(len(list))}
	_, _ = binary.Encode(buf, binary.LittleEndian, &h) // both fit
	_, _ = binary.Encode(buf[headSize:], binary.LittleEndian, list)
	format.SetChecksum(buf)
	err := block.WriteFlushAt(b.dev, buf, int64(blkno)<<format.SmallShift)
	if err != nil {
		return fmt.Errorf("write fence block %d: %w", blkno, err)
	}
	return nil
}

// Dead returns mounts that can write to neither device any more, the oldest first.
func (b Blocks) Dead() ([]format.Rid, error) {
	_, rids, err := read[format.Rid](b, DeadBlkno)
	return rids, err
}

// Hosts write the list of the dead without a lock, so one can undo the change of another. A writer
// therefore looks again after a pause.
const (
	settleTime = 50 * time.Millisecond
	addTries   = 8
)

// AddDead records that mounts can write to neither device any more. A host whose write is delayed
// for long can still drop the entries, so the caller repeats the call while they are needed.
func (b Blocks) AddDead(rids ...format.Rid) error {
	for try := 0; ; try++ {
		list, err := b.Dead()
		if err != nil {
			return err
		}
		had := len(list)
		for _, rid := range rids {
			if !slices.Contains(list, rid) {
				list = append(list, rid)
			}
		}
		if len(list) == had {
			return nil
		}
		if try == addTries {
			return errOverwritten
		}
		if err := write(b, DeadBlkno, 1, list); err != nil {
			return err
		}
		time.Sleep(settleTime)
	}
}

var errOverwritten = fmt.Errorf("other hosts keep overwriting a fence block: %w", syscall.EAGAIN)

// Request asks the fence agents of all members to fence a mount.
type Request struct {
	Rid  format.Rid
	IP   [16]byte // the address of the mount's host; an IPv4 address is mapped
	Text [24]byte // the reason, padded with zeros
}

// NewRequest returns a request. addr may be invalid.
func NewRequest(rid format.Rid, addr netip.Addr, reason string) Request {
	r := Request{Rid: rid, IP: addr.As16()}
	copy(r.Text[:], reason)
	return r
}

// Addr is the address of the mount's host. It is invalid if that is not known.
func (r Request) Addr() netip.Addr { return addrOf(r.IP) }

func addrOf(ip [16]byte) netip.Addr {
	if ip == [16]byte{} {
		return netip.Addr{}
	}
	return netip.AddrFrom16(ip).Unmap()
}

// Reason says why the mount has to be fenced.
func (r Request) Reason() string {
	if n := slices.Index(r.Text[:], 0); n >= 0 {
		return string(r.Text[:n])
	}
	return string(r.Text[:])
}

// Requests returns the requests of the leader of a term. Those of other leaders are void.
func (b Blocks) Requests(term format.Term) ([]Request, error) {
	seq, list, err := read[Request](b, RequestsBlkno)
	if seq != uint64(term) {
		return nil, err
	}
	return list, err
}

// SetRequests replaces the requests. Only the leader of the term calls it.
func (b Blocks) SetRequests(term format.Term, list []Request) error {
	return write(b, RequestsBlkno, uint64(term), list)
}

// DropRequests removes the requests of a volume that is not mounted.
func (b Blocks) DropRequests() error {
	_, list, _ := read[Request](b, RequestsBlkno) // a bad sector shows no request to a follower either
	if len(list) == 0 {
		return nil
	}
	return b.SetRequests(0, nil)
}
