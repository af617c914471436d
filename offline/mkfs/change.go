// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mkfs

import (
	"context"
	"syscall"

	"scoutfs/block"
	"scoutfs/fence/stamp"
	"scoutfs/format"
)

// ChangeVersion makes format version vers that of an unmounted volume. Only a later
// one is possible. changed is false if the volume had it already: then it may be in
// use. s is the metadata device's super block.
//
// After a crash each device has its old or its new super block. If only the first one is
// written the versions differ and the volume cannot be mounted. Calling ChangeVersion again
// writes the second one. See doc/reference/compatibility.md#change-the-format-version and
// doc/reference/format.md#format-versions.
func ChangeVersion(meta, data block.Device, vers uint64) (s *format.Super, changed bool, err error) {
	if vers < format.MinVersion || vers > format.MaxVersion {
		return nil, false, invalid(nil, "format version %d is not in the supported range %d-%d", vers,
			format.MinVersion, format.MaxVersion)
	}
	s, onData, err := block.ReadSupers(meta, data)
	if err != nil {
		return nil, false, err
	}
	if uint64(s.FmtVers) == vers && uint64(onData.FmtVers) == vers {
		return s, false, nil
	}
	if have := uint64(max(s.FmtVers, onData.FmtVers)); have > vers {
		return nil, false, fail(meta, syscall.EPERM, "the volume has format version %d, which cannot be lowered to %d",
			have, vers)
	}
	if err := claim(data); err != nil {
		return nil, false, err
	}
	if s, err = unused(meta); err != nil {
		return nil, false, err
	}
	if err := stamp.CheckIdle(context.Background(), meta, data); err != nil {
		return nil, false, err
	}
	supers := []*format.Super{s, onData}
	for i, d := range []block.Device{meta, data} {
		supers[i].FmtVers, supers[i].Hdr.Seq = uint32(vers), 1
		if err := block.WriteSuper(d, supers[i]); err != nil {
			return nil, false, fail(nil, err, "the devices may have different format versions now, run this again")
		}
	}
	return s, true, nil
}

// CheckEmptyData makes sure that an unmounted volume has no file data, and that data can
// become its data device: it must have at least as many blocks as the volume's data, and no
// other file system or partition table unless force is set. data may be nil. It returns the
// super block for data. See doc/guide/space.md#replace-a-disk.
func CheckEmptyData(meta, data block.Device, force bool) (*format.Super, error) {
	s, err := unused(meta)
	if err != nil {
		return nil, err
	}
	if used := s.TotalDataBlocks - uint64(format.FirstDataBlkno) - s.DataAlloc.TotalLen; used != 0 {
		return nil, invalid(meta, "the volume's files still use %s data blocks of 4 KiB: remove them, "+
			"or release them to the archive, and unmount",
			SizeText(used, format.SmallSize))
	}
	if data == nil {
		return dataSuper(s), nil
	}
	next, err := claimData(data, s)
	if err != nil {
		return nil, err
	}
	if _, _, err := block.ReadSupers(meta, data); force || err == nil { // it is the volume's already
		return next, stamp.CheckIdle(context.Background(), meta, data)
	}
	return next, checkEmpty(data, func() bool { return false })
}

// PrepareData makes data the data device of an unmounted volume without file data, after
// [CheckEmptyData]. With force it first removes the signatures of other contents. It writes the
// super block last, so that after a crash the device is either ready or not a device of the
// volume. Repeating it changes nothing.
func PrepareData(meta, data block.Device, force bool) (*format.Super, error) {
	s, err := CheckEmptyData(meta, data, force)
	if err != nil {
		return nil, err
	}
	if force {
		if err := wipe(data); err != nil {
			return nil, err
		}
	}
	return s, block.WriteSuper(data, s)
}

// claimData claims a device that is to become the data device of a volume, and returns the
// super block for it.
func claimData(data block.Device, s *format.Super) (*format.Super, error) {
	if err := claim(data); err != nil {
		return nil, err
	}
	if have := uint64(data.Size()) >> format.SmallShift; have < s.TotalDataBlocks {
		return nil, invalid(data, "has %d blocks of 4 KiB, the volume needs %d", have, s.TotalDataBlocks)
	}
	return dataSuper(s), nil
}

// dataSuper returns the super block of the data device for s, that of the metadata device.
func dataSuper(s *format.Super) *format.Super {
	d := &format.Super{
		Hdr: s.Hdr, ID: s.ID, FmtVers: s.FmtVers, Flags: s.Flags &^ format.SuperFlagMeta, UUID: s.UUID, Seq: s.Seq,
		TotalMetaBlocks: s.TotalMetaBlocks, TotalDataBlocks: s.TotalDataBlocks,
	}
	d.Hdr.Seq = 1
	return d
}

// RestoreDataSuper writes a new super block to a data device that has lost its own. It cannot
// check that the device belongs to the volume: the caller must be sure. It refuses a device
// that has a valid super block, of whatever format version, or another file system, and a
// volume that is in use.
func RestoreDataSuper(meta, data block.Device, unused Proof) error {
	if err := claim(meta); err != nil {
		return err
	}
	if err := unused.Check(meta); err != nil {
		return err
	}
	s, err := block.ReadSuper(meta)
	if err != nil {
		return err
	}
	next, err := claimData(data, s)
	if err != nil {
		return err
	}
	p := probe{head: block.AlignedBuf(probeSize)} // no file has data in this part of the device
	defer block.FreeBuf(p.head)
	if err := block.ReadAt(data, p.head, 0); err != nil {
		return fail(data, err, "cannot be read where its super block was")
	}
	if name, kind := p.foreign(); name != "" {
		return fail(data, syscall.EPERM, "appears to contain an existing %s %s: "+
			"if it is the volume's device for sure, remove that with wipefs first", name, kind)
	}
	buf := p.at(block.SuperOff, format.SmallSize)
	if old, _ := format.Load[format.Super](buf); old.Hdr.Magic == format.MagicSuper &&
		old.Hdr.CRC == format.Checksum(buf) {
		return invalid(data, "has a whole super block, of the volume with fsid %016x and format version %d: "+
			"it is not lost", old.Hdr.Fsid, old.FmtVers)
	}
	return block.WriteSuper(data, next)
}
