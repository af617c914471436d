// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"strconv"

	"scoutfs/archive/container"
	"scoutfs/client"
)

// MarksOf returns the xattrs that record some copies, as [Table.AddCopy] sets them.
func MarksOf(copies []container.Copy) []container.Xattr { return marksOf(copies, "") }

// StampedMarksOf is [MarksOf] for a file that [client.Mount.Put] is going to make.
func StampedMarksOf(copies []container.Copy) []container.Xattr {
	return marksOf(copies, client.DataSeqHere)
}

func marksOf(copies []container.Copy, stamp string) (list []container.Xattr) {
	for i := range copies {
		c := &copies[i]
		if c.Damaged {
			list = append(list, container.Xattr{Name: container.Name(damagedMark + copyName(c))})
		}
		value := copyValue(c, cmp.Or(stamp, strconv.FormatUint(c.DataSeq, 10)))
		list = append(list, container.Xattr{Name: container.Name(markOf(c)), Value: value})
	}
	return list
}
