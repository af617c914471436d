// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package repair

import (
	"slices"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/offline/check"
)

// seedBelow is how many free metadata blocks one of the server's lists must have at least for a
// commit that frees more.
const seedBelow = 2048

// seed fills an empty list of blocks for the server's commits if damage has left too few for the
// first one. It takes blocks that nothing owns, and returns the rest. One of them also stores the
// list: nothing refers to it until s is written.
func seed(meta block.Device, s *format.Super, free []check.Extent) ([]check.Extent, error) {
	lists := &s.ServerMetaAvail
	empty := slices.IndexFunc(lists[:], func(l format.AllocList) bool { return l.TotalNr == 0 })
	if empty < 0 || len(free) == 0 || lists[1-empty].TotalNr >= seedBelow {
		return free, nil
	}
	free = slices.Clone(free)
	at, l := take(&free), format.AllocListBlock{}
	for ; l.Nr < format.AllocListNr && len(free) > 0; l.Nr++ {
		l.Blknos[l.Nr] = uint64(take(&free))
	}
	h := format.BlockHeader{Magic: format.MagicAllocList, Fsid: s.Hdr.Fsid, Seq: 1, Blkno: at}
	if err := writeBlock(meta, format.Bytes(&l), h); err != nil {
		return nil, err
	}
	lists[empty] = format.AllocList{Ref: format.BlockRef{Blkno: at, Seq: 1}, TotalNr: uint64(l.Nr), FirstNr: l.Nr}
	return free, nil
}

// take removes the first block of a list of extents.
func take(list *[]check.Extent) format.Blkno {
	x := &(*list)[0]
	b := x.Start
	x.Start, x.Blocks = x.Start+1, x.Blocks-1
	if x.Blocks == 0 {
		*list = (*list)[1:]
	}
	return b
}
