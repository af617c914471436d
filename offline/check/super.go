// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"fmt"
	"net/netip"
	"strings"
	"syscall"

	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/format"
	"scoutfs/quorum/slotaddr"
)

// checkSupers reads both supers: rules 1 to 4. ok is false if that of the metadata device cannot
// be used.
func (c *checker) checkSupers() (ok bool, err error) {
	meta, err := c.readSuper(c.meta, "metadata")
	if err != nil {
		return false, err
	}
	if meta == nil {
		if _, _, err := block.ReadSupers(c.data, c.meta); err == nil {
			return false, block.Refuse(syscall.EINVAL, "devices are swapped: "+
				"%s is the data device and %s the metadata device of a volume", c.meta.Name(), c.data.Name())
		}
	}
	data, err := c.readSuper(c.data, "data")
	if err != nil || meta == nil {
		return false, err
	}
	if c.o.Pinned != nil {
		meta = c.o.Pinned
	} else if newer := farspare.Newer(c.meta, c.data, meta); newer != nil {
		// No repair may be planned from it: that would overwrite blocks of the newer state.
		c.err(1, place{structure: "metadata super", block: format.SuperBlkno}, "%s",
			strings.TrimPrefix(block.Outdated(c.meta.Name(), meta, newer).Reason, "super: "))
		return false, nil
	}
	c.super = meta
	c.total = min(meta.TotalMetaBlocks, uint64(c.meta.Size())>>format.LargeShift)
	c.dataEnd = min(meta.TotalDataBlocks, uint64(c.data.Size())>>format.SmallShift)
	if !c.exact && c.coverage == nil {
		c.coverage = newCoverage(uint64(format.FirstDataBlkno), c.dataEnd, c.o.maxOpenEdges)
	}
	c.report.Fsid, c.report.FmtVers = meta.Hdr.Fsid, uint64(meta.FmtVers)
	c.checkSizes(meta)
	if data != nil {
		c.compareSupers(meta, data)
	}
	c.checkVolumeOptions(meta)
	return c.total > uint64(format.FirstMetaBlkno), nil
}

// readSuper reads and checks the super of the "metadata" or the "data" device. It returns nil if
// the super cannot be used.
func (c *checker) readSuper(d block.Device, what string) (*format.Super, error) {
	name, meta := what+" super", what == "metadata"
	if d.Size() < int64(format.SuperBlkno+1)<<format.SmallShift {
		c.err(1, place{structure: name, block: format.SuperBlkno}, "the device has only %d bytes", d.Size())
		return nil, nil
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(d, buf, int64(format.SuperBlkno)<<format.SmallShift); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	s, _ := format.Load[format.Super](buf)
	p := place{structure: name, block: format.SuperBlkno}
	want := format.BlockHeader{Magic: format.MagicSuper, Fsid: s.Hdr.Fsid, Seq: s.Hdr.Seq, Blkno: format.SuperBlkno}
	if err := format.VerifyHeader(buf, want); err != nil {
		c.err(1, p, "%v", err)
		if s.Hdr.Magic != format.MagicSuper || s.Hdr.CRC != format.Checksum(buf) {
			return nil, nil
		}
	}
	if s.IsNewer() { // the volume of a newer program, which has other rules
		return nil, block.UnknownVersion(what, d, s.MarkedVersion())
	}
	if s.FmtVers < format.MinVersion {
		c.err(1, p, "format version %d is not in 1 to 2", s.FmtVers)
		return nil, nil
	}
	if s.Flags&^format.SuperFlagMeta != 0 {
		c.err(1, p, "unknown flags %#x", s.Flags)
	}
	if s.IsMeta() != meta {
		c.err(1, p, "the META flag is %d", s.Flags&format.SuperFlagMeta)
		if meta {
			return nil, nil // the devices may be swapped
		}
	}
	return &s, nil
}

// checkSizes checks rule 2.
func (c *checker) checkSizes(s *format.Super) {
	p := place{structure: "metadata super", block: format.SuperBlkno}
	if have := uint64(c.meta.Size()) >> format.LargeShift; s.TotalMetaBlocks > have {
		c.err(2, p, "total_meta_blocks is %d, the device has %d", s.TotalMetaBlocks, have)
	}
	if have := uint64(c.data.Size()) >> format.SmallShift; s.TotalDataBlocks > have {
		c.err(2, p, "total_data_blocks is %d, the device has %d", s.TotalDataBlocks, have)
	}
	if s.TotalMetaBlocks < format.MinMetaBlocks {
		c.err(2, p, "total_meta_blocks is %d, less than %d", s.TotalMetaBlocks, format.MinMetaBlocks)
	}
	if s.TotalDataBlocks < format.MinDataBlocks {
		c.err(2, p, "total_data_blocks is %d, less than %d", s.TotalDataBlocks, format.MinDataBlocks)
	}
}

// compareSupers checks the fields that both must share. Rule 1. The totals may differ: growing a
// volume changes only the super of the metadata device.
func (c *checker) compareSupers(meta, data *format.Super) {
	p := place{structure: "data super", block: format.SuperBlkno}
	if meta.UUID != data.UUID {
		c.err(1, p, "uuid %s, the metadata device has %s", format.UUIDString(data.UUID), format.UUIDString(meta.UUID))
	}
	if meta.FmtVers != data.FmtVers {
		c.err(1, p, "format version %d, the metadata device has %d", data.FmtVers, meta.FmtVers)
	}
	if meta.Hdr.Fsid != data.Hdr.Fsid {
		c.err(1, p, "fsid %016x, the metadata device has %016x", data.Hdr.Fsid, meta.Hdr.Fsid)
	}
}

// checkVolumeOptions checks rule 4.
func (c *checker) checkVolumeOptions(s *format.Super) {
	p := place{structure: "volume options", block: format.SuperBlkno}
	if bits := s.VolOpt.SetBits &^ (1 << format.VolOptDataAllocZoneBlocks); bits != 0 {
		c.err(4, p, "unknown options %#x", bits)
	}
	if s.VolOpt.SetBits&(1<<format.VolOptDataAllocZoneBlocks) == 0 {
		return
	}
	if err := format.VerifyZoneBlocks(s.VolOpt.Values[format.VolOptDataAllocZoneBlocks],
		s.TotalDataBlocks); err != nil {
		c.err(4, p, "%v", err)
	}
}

// checkQuorum checks rule 5: the blocks of configured slots.
func (c *checker) checkQuorum() {
	if err := slotaddr.CheckFamily(&c.super.Quorum); err != nil {
		c.warn(5, place{structure: "quorum slots"}, "%v", err)
	}
	seen := map[netip.AddrPort]int{}
	for i := range c.super.Quorum.Slots {
		slot := &c.super.Quorum.Slots[i]
		if !slot.AddrPort().IsValid() {
			continue
		}
		p := place{structure: fmt.Sprintf("quorum slot %d", i)}
		a := slot.AddrPort()
		if other, dup := seen[a]; dup {
			c.warn(5, p, "address %v is also that of slot %d", a, other)
		}
		seen[a] = i
		p.block = format.QuorumBlkno + format.Blkno(i)
		buf := block.AlignedBuf(format.SmallSize)
		err := block.ReadAt(c.meta, buf, int64(p.block)<<format.SmallShift)
		if err == nil {
			h, _ := format.Load[format.BlockHeader](buf)
			err = format.VerifyHeader(buf, format.BlockHeader{
				Magic: format.MagicQuorum, Fsid: c.super.Hdr.Fsid, Seq: h.Seq, Blkno: p.block,
			})
			if err != nil {
				c.report.Plan.Slots = append(c.report.Plan.Slots, i)
			}
		}
		if err != nil {
			c.warn(5, p, "%v", err)
		}
		block.FreeBuf(buf)
	}
}

// checkSeq checks rule 6: the volume's counter must have reached the number.
func (c *checker) checkSeq(p place, field string, seq uint64) {
	if seq > c.super.Seq {
		c.err(6, p, "%s %d is above the super's seq %d", field, seq, c.super.Seq)
	}
}
