// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testvolume

import (
	"bytes"
	"fmt"
	"syscall"

	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/format"
)

// FitsOriginal returns an error for the first file that breaks an assumption of the original for
// which the checker has no rule: see doc/reference/format.md#what-the-original-assumes. data is nil
// if a crash or a failed write may have left appended bytes behind the end of a file.
func FitsOriginal(meta, data block.Device) error {
	v, err := view.Newest(meta)
	if err != nil {
		return err
	}
	c := v.Cursor()
	defer c.Close()
	for in := range c.Inodes(format.RootIno, ^format.Ino(0)) {
		if err := checkInode(in, data); err != nil {
			return fmt.Errorf("inode %d of %d bytes: %w", in.Ino, in.Size, err)
		}
	}
	return c.Err()
}

func isHeld(in *view.Inode) bool {
	for range in.Xattrs(func(name []byte) bool { return string(name) == format.HeldName }) {
		return true
	}
	return false
}

func checkInode(in *view.Inode, data block.Device) error {
	allowed := uint32(0)
	if in.Type() == syscall.S_IFREG {
		allowed = format.InodeTruncate | format.InodeRetention
	} else if in.Flags != 0 && isHeld(in) { // the original never sets the flag there, but it obeys it
		allowed = format.InodeRetention
	}
	if in.Flags&^allowed != 0 {
		return fmt.Errorf("it has the flags %#x and the mode %o", in.Flags, in.Mode)
	}
	if in.Nlink == 0 {
		return nil
	}
	blocks := (in.Size + format.SmallSize - 1) / format.SmallSize
	for e := range in.Extents() {
		end := e.First + e.Blocks
		if end > blocks && e.Flags != format.ExtentUnwritten && in.Flags&format.InodeTruncate == 0 {
			return fmt.Errorf("the extent %+v has data behind the end", e)
		}
		isWritten := e.Blkno != 0 && e.Flags&format.ExtentUnwritten == 0
		if data != nil && isWritten && e.First < blocks && blocks <= end && in.Size%format.SmallSize != 0 {
			if err := checkTail(data, e.Blkno+format.Blkno(blocks-1-e.First), in.Size%format.SmallSize); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkTail(data block.Device, blkno format.Blkno, from uint64) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(data, buf, int64(blkno)<<format.SmallShift); err != nil {
		return err
	}
	if n := len(buf[from:]) - bytes.Count(buf[from:], []byte{0}); n > 0 {
		return fmt.Errorf("data block %d has %d bytes behind the end that are not zero", blkno, n)
	}
	return nil
}
