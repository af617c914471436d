// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"bytes"
	"slices"

	"scoutfs/archive/container"
	"scoutfs/internal/client"
)

// MarksOf returns the xattrs that record some copies, as [Table.AddCopy] sets them.
func MarksOf(copies []container.Copy) (list []container.Xattr) {
	for i := range copies {
		c := &copies[i]
		if c.Damaged {
			list = append(list, container.Xattr{Name: container.Name(damagedMark + copyName(c))})
		}
		list = append(list, container.Xattr{Name: container.Name(markOf(c)), Value: []byte(encodeCopy(c))})
	}
	return list
}

// StampedMarksOf is [MarksOf] for a file that [client.Mount.Recreate] is going to make.
func StampedMarksOf(copies []container.Copy) []container.Xattr {
	copies = slices.Clone(copies)
	for i := range copies {
		copies[i].DataSeq = 0
	}
	list := MarksOf(copies)
	for i := range list {
		list[i].Value = bytes.Replace(list[i].Value, []byte(" data_seq=0"), []byte(" data_seq="+client.DataSeqHere), 1)
	}
	return list
}
