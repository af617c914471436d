// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import "scoutfs/archive/container"

// MarksOf returns the xattrs that record some copies, as [Table.AddCopy] sets them.
func MarksOf(copies []container.Copy) (list []container.Xattr) {
	for i := range copies {
		c := &copies[i]
		if c.Damaged {
			list = append(list, container.Xattr{Name: container.Name(damagedMark + copyName(c))})
		}
		list = append(list, container.Xattr{Name: container.Name(copyMark + copyName(c)), Value: []byte(encodeCopy(c))})
	}
	return list
}
