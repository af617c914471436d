// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/format"
)

// No quota counts xattrs, so ordinary users get a bound for each inode. It counts items, since a
// tiny xattr costs one too. See doc/reference/semantics.md#xattrs.
const maxXattrItems = 2048

// checkXattrRoom fails with ENOSPC if the caller may not add that many items to the xattrs of s. It
// looks at no more keys than the bound allows.
func (o *op) checkXattrRoom(s *inodeEdit, added int) error {
	largest := format.XattrParts(format.MaxNameLen, format.MaxXattrValue)
	if added <= 0 || s.in.NextXattrID < uint64(maxXattrItems/largest) { // each xattr has had an id
		return nil
	}
	limit := maxXattrItems
	// Read checksums do not count. Each table has a history of two items.
	if format.StampOf(&s.in).Has(format.StampHasHead) || format.StampOf(&s.in) == 0 {
		tables := min(s.in.OnlineBlocks, (s.in.Size+format.TableSpan-1)/format.TableSpan)
		limit += 3*int(tables) + 2*int(min(tables, 1))
	}
	var keys [64]format.Key
	key := format.KeyXattr(s.ino, 0, 0, 0)
	last := format.KeyXattr(s.ino, 1<<32-1, format.MaxKeyU64, 255)
	for items := added; ; {
		n, err := o.v.engine.NextKeys(&o.wait, s.lk, &key, &last, keys[:])
		if err != nil {
			return err
		}
		items += n
		if items > limit && !o.c.Has(CapSysAdmin) {
			return syscall.ENOSPC
		}
		if items > limit || n < len(keys) {
			return nil
		}
		key = keys[n-1]
		key.Fourth++ // no xattr has 256 parts
	}
}
