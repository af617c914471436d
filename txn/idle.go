// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"slices"
	"sync/atomic"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// An unused transaction stays open beyond CommitInterval for as long as the volume does not change.
// The mount finds that out from the metadata device, so it needs no help from the server. See
// doc/reference/protocol.md#idle-mounts.
const (
	// idlePolls is how often in each CommitInterval such a mount looks at the volume. A change of
	// another mount cannot become stable before this mount has seen it.
	idlePolls = 10
	// restingHeight is the height of the highest log tree for which a server starts no merge.
	restingHeight = 2
	// maxSeqLag is how far the transaction may fall behind those of mounts that commit without
	// changes. A walk of the index finds uncommitted items only near the stable sequence number.
	maxSeqLag = format.LockGroup / 2
)

// idleState decides about the commits of unused transactions. Only commitLoop uses the fields that
// are not atomic.
type idleState struct {
	wanted atomic.Bool // see CommitWhenDue
	seen   volumeState // the volume when the mount last looked
}

// volumeState is a summary of a super block and its log trees. A commit without changes leaves
// main and logs as they are, or idle mounts would keep each other committing.
type volumeState struct {
	main mainState
	logs []logState

	newestSeq uint64 // the number of the transaction that was opened last
	hasWork   bool   // a log merge is due or running, or metadata is low
}

type mainState struct {
	fs, srch, mounts       format.BtreeRoot
	metaBlocks, dataBlocks uint64
}

type logState struct {
	rid   format.Rid
	items format.BtreeRoot
}

// CommitWhenDue has a transaction committed at the end of its CommitInterval even if it is unused.
func (e *Engine) CommitWhenDue() { e.idle.wanted.Store(true) }

// mayStayOpen reports whether a transaction that is older than CommitInterval needs no commit.
func (e *Engine) mayStayOpen() bool {
	wanted := e.idle.wanted.Swap(false)
	if _, used, _ := e.admission.state(); used || wanted {
		return false
	}
	now, err := e.readVolumeState()
	if err != nil {
		return false
	}
	last := e.idle.seen
	e.idle.seen = now
	hasChanged := now.main != last.main || !slices.Equal(now.logs, last.logs)
	isBehind := now.newestSeq > e.Seq()+maxSeqLag
	return !hasChanged && !isBehind && !now.hasWork && !e.MetadataLow()
}

// readVolumeState also updates the count of mounts. It does not fall back on a spare of the super
// block, because a damaged super block needs the commit that replaces it.
func (e *Engine) readVolumeState() (s volumeState, _ error) {
	e.mountsCounted = time.Now()
	dev := e.o.Cache.Device()
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(dev, buf, block.SuperOff); err != nil {
		return s, err
	}
	super, err := format.VerifySuper(buf, dev.Name())
	if err != nil {
		return s, err
	}
	s.main = mainState{super.FSRoot, super.SrchRoot, super.MountedClients, super.TotalMetaBlocks, super.TotalDataBlocks}
	err = walkLogTrees(e.o.Cache, &super.LogsRoot, func(lt *format.LogTrees) {
		isFinal := lt.Flags&format.LogTreesFinalized != 0
		if isFinal || lt.ItemRoot.Height > restingHeight || lt.MetaAvail.Flags&format.AllocFlagLow != 0 {
			s.hasWork = true
		}
		if !isFinal {
			s.logs = append(s.logs, logState{lt.Rid, lt.ItemRoot})
			s.newestSeq = max(s.newestSeq, lt.GetTransSeq)
		}
	})
	if err == nil {
		e.mounts.Store(uint64(len(s.logs)))
	}
	return s, err
}
