// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/txn"
)

// The removal of a checksum must be committed before its chunk is overwritten in place. To spare a
// busy file these commits, the mount commits open runs instead, which grow quickly. Inside of them
// it removes checksums and overwrites at once, so the runs void all checksums if the mount dies.
// It closes them when the file has lost no checksum for a while, and before an unmount.

// quietTime is how long a file stays busy at least. It stays so for at most twice that time.
const quietTime = time.Minute

// busyFiles are the files of more than one chunk from which the mount has lately removed checksums.
type busyFiles struct {
	mu    sync.Mutex
	files map[format.Ino]busyFile // guarded by mu
}

type busyFile struct {
	exposures uint32 // how many removals have needed a commit
	hasRuns   bool
	isQuiet   bool // nothing was removed since the last tick
}

// note counts a removal, and returns the number of those that have needed a commit.
func (b *busyFiles) note(ino format.Ino, isInRun bool) uint32 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.files == nil {
		b.files = make(map[format.Ino]busyFile)
	}
	f := b.files[ino]
	if !isInRun {
		f.exposures++
	}
	f.hasRuns = f.hasRuns || isInRun || f.exposures > format.ExactChanges
	f.isQuiet = false
	b.files[ino] = f
	return f.exposures
}

// tick forgets the quiet files, or all files, and returns those of them that have runs.
func (b *busyFiles) tick(forgetsAll bool) (withRuns []format.Ino) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, ino := range slices.Sorted(maps.Keys(b.files)) {
		f := b.files[ino]
		if !f.isQuiet && !forgetsAll {
			f.isQuiet = true
			b.files[ino] = f
			continue
		}
		delete(b.files, ino)
		if f.hasRuns {
			withRuns = append(withRuns, ino)
		}
	}
	return withRuns
}

// settleOpen loads the open runs, and ends them if they are those of another mount. That mount has
// committed its removals unless it is gone. The server gives away the locks of a dead mount only
// when it no longer lists that mount.
func (f *fileSums) settleOpen() {
	if f.open != nil || !f.stamp.Has(format.StampHasOpen) {
		return
	}
	open := format.Changes(f.find(format.OpenName, f.openRoom[:]))
	if !open.Reaches(0) {
		f.reset()
		return
	}
	owner := format.Rid(open.Base())
	if owner == f.o.v.rid {
		f.open = open
		return
	}
	lives, err := f.o.v.attached.lives(owner)
	if err != nil {
		f.err = err
	}
	for off, end := range open.Runs() {
		if !lives || f.o.v.readOnly { // a snapshot has its mounts as a crash would leave them
			f.void(uint64(off), uint64(end))
		}
	}
	f.closeRuns()
}

func (f *fileSums) closeRuns() {
	f.stamp &^= format.StampHasOpen
	f.open, f.isOpenChanged, f.hasLoss = nil, true, true
}

// coverRemoval precedes the removal of the checksums of the bytes [off, end). It reports whether
// an open run has them already, so that no commit is needed.
func (f *fileSums) coverRemoval(off, end uint64) (isInRun bool) {
	if f.size <= format.ChunkSize {
		return false
	}
	f.settleOpen()
	isInRun = f.open.Covers(off, end)
	exposures := f.o.v.busy.note(f.s.ino, isInRun)
	if isInRun || exposures <= format.ExactChanges {
		return isInRun
	}
	if f.open == nil {
		f.open = format.AppendChanges(f.openRoom[:0], uint64(f.o.v.rid))
		f.open.Count(exposures - 1)
	}
	f.open, _ = f.open.Add(off, end)
	f.stamp |= format.StampHasOpen
	f.isOpenChanged = true
	return false
}

// closeOpenRuns closes the runs of the quiet files, or of all. After an error they stay, which only
// costs their checksums when the mount ends.
func (v *Volume) closeOpenRuns(ctx context.Context, closesAll bool) {
	for _, ino := range v.busy.tick(closesAll) {
		o := v.start(&Caller{Cancel: ctx.Done()})
		s, err := o.lockInode(ino)
		if err == nil {
			err = o.changeSums(s, txn.Freeing, func(f *fileSums) error {
				if f.settleOpen(); f.open != nil {
					f.closeRuns()
				}
				return nil
			})
		}
		o.end()
		if err != nil {
			v.log.Debug("volume: the open runs of a file stay", "ino", ino, "err", err)
		}
	}
}

// quietLoop does the work for checksums that has time. A mount that continues that of an earlier
// program begins with it.
func (v *Volume) quietLoop(ctx context.Context, isContinued bool) {
	for isContinued || syncs.Sleep(ctx, quietTime) {
		isContinued = false
		v.work.Enter(ctx.Done())
		v.findArchive(ctx)
		v.doubt.refresh(v.log)
		v.closeOpenRuns(ctx, false)
		v.work.Leave()
	}
}
