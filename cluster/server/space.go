// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"scoutfs/alloc"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// Blocks of a mount's transaction. See doc/reference/protocol.md#block-flow.
const (
	dataLow    = 262144 // data blocks: 1 GiB
	dataTarget = 1048576
	dataEnough = 131072 // a transaction with so many blocks in short extents does not wait for more

	// openLeast is how many metadata blocks a transaction needs at least.
	openLeast = 64
)

// space assigns the free blocks of the volume to mounts. The map and the fields below it are
// guarded by the store.
type space struct {
	store     *store.Store
	ctx       context.Context            // ends with the server
	timeout   time.Duration              // how long a spaceRequest waits
	leaving   func(rid format.Rid) bool  // reports whether the mount has said farewell
	askCommit func(rid format.Rid) error // sends SYNC_LOG_TREES
	mounted   map[format.Rid]format.MountedClient

	requests []*spaceRequest
	resume   time.Time // when the next request may begin

	window *trimWindow   // nil unless a TRIM request has one
	needy  int           // mounts that lack data blocks, so that no window may be opened
	served chan struct{} // signals that needy has shrunk; capacity 1
}

// reserved is how many metadata blocks must be free for all mounts to continue. The store
// must be locked.
func (sp *space) reserved() uint64 { return alloc.MetaReserve(len(sp.mounted)) }

// spareMeta is how many metadata blocks mounts may get for their transactions. Where little
// is left, half of it is for log merges, without which what mounts delete never becomes free.
func spareMeta(h *store.Hold) uint64 {
	free := h.SpareMeta()
	return free - min(free/2, mergeBatch*mergeFill)
}

// fillMeta refills the free metadata blocks of a mount and tells it whether metadata is low.
// done is false if the hold did not suffice.
func (sp *space) fillMeta(h *store.Hold, lt *format.LogTrees) (done bool, err error) {
	list := &lt.MetaAvail
	// A mount donates even if some blocks are free, since each commit of the store may take half.
	if n, self := sp.lacking(lt.Rid, true); n > 0 && !self && list.FirstNr >= shareLeast {
		done, err = true, alloc.TrimList(&h.Tx, h.MetaAvail(), list, list.FirstNr/2, store.MoveBudget)
	} else {
		done, err = h.FillMeta(list, uint64(list.FirstNr)+spareMeta(h))
	}
	if errors.Is(err, alloc.ErrNoSpace) {
		done, err = true, nil // it has what there was
	}
	if done && list.FirstNr < openLeast {
		err = alloc.ErrNoSpace
	}
	if err != nil {
		return false, fmt.Errorf("server: metadata blocks for a mount: %w", err)
	}
	low, err := sp.metaLow(h, lt)
	if err != nil {
		return false, err
	}
	setLow(&list.Flags, low)
	return done, nil
}

// metaLow reports whether metadata is low for the mount whose newest log tree is lt. Lists
// are filled at once when they are half empty. So what those of the server and of mounts have
// beyond half counts as free: else metadata would get low when a mount fills its own, and
// stay so after much was deleted. See doc/reference/protocol.md#low-space.
func (sp *space) metaLow(h *store.Hold, lt *format.LogTrees) (bool, error) {
	mounts := uint64(max(1, len(sp.mounted)))
	need := alloc.MetaLowMark(len(sp.mounted))
	have := h.FreeMeta() + lt.MetaAvail.TotalNr
	if have > need || have+(mounts-1)*store.FillTarget <= need { // whatever the other mounts have
		return have <= need, nil
	}
	err := store.WalkLogTrees(h.Cache, &h.Super().LogsRoot, func(other *format.LogTrees) error {
		if other.Rid != lt.Rid {
			have += other.MetaAvail.TotalNr
		}
		return nil
	})
	return have <= need, err
}

// fillData refills the free data blocks of a mount if it has less than dataLow. It is done
// when the mount has enough or nothing more is there. Mounts that request data blocks share
// what there is, and other mounts donate: keep is how many blocks the mount keeps then, 0 as
// long as that is not decided.
func (sp *space) fillData(h *store.Hold, lt *format.LogTrees, keep *uint64) (done bool, err error) {
	if done, err := sp.window.takeBack(h, lt); err != nil || !done {
		return false, err
	}
	free := &h.Super().DataAlloc
	lack, self := sp.lacking(lt.Rid, false)
	if lack > 0 && !self {
		return donateData(h, lt, lack, keep)
	}
	restWithheld := false
	if lt.DataAvail.TotalLen < dataLow && free.TotalLen > 0 {
		zones, err := preferredZones(h, lt.Rid)
		if err != nil {
			return false, err
		}
		part := free.TotalLen
		if self {
			part = (part + lack - 1) / lack
		}
		have, withheld := lt.DataAvail.TotalLen, sp.window.withheld()
		want := min(dataTarget-have, part)
		moved, err := h.MoveData(&lt.DataAvail, free, alloc.MoveOptions{
			Total: want, Zones: zones, ExceptStart: withheld.Start, ExceptEnd: withheld.End,
		})
		if err != nil {
			return false, err
		}
		restWithheld = moved && lt.DataAvail.TotalLen < have+want
	}
	more := free.TotalLen > 0 && !self && !restWithheld
	setLow(&lt.DataAvail.Flags, lt.DataAvail.TotalLen < dataLow && !more)
	return lt.DataAvail.TotalLen >= dataEnough || !more, nil
}

// donateData takes half of a mount's free data blocks for the lack mounts that request some,
// unless enough for them is free already.
func donateData(h *store.Hold, lt *format.LogTrees, lack uint64, keep *uint64) (done bool, err error) {
	free, have := &h.Super().DataAlloc, lt.DataAvail.TotalLen
	if *keep == 0 {
		*keep = have
		if have >= shareLeast && free.TotalLen < lack*shareEnough {
			*keep = have / 2
		}
	}
	done = have <= *keep
	if !done {
		done, err = h.MoveData(free, &lt.DataAvail, alloc.MoveOptions{Total: have - *keep})
	}
	setLow(&lt.DataAvail.Flags, lt.DataAvail.TotalLen < dataLow)
	return done, err
}

func setLow(flags *uint32, low bool) {
	*flags &^= format.AllocFlagLow
	if low {
		*flags |= format.AllocFlagLow
	}
}
