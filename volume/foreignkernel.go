// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
)

// GrowingKernel is a [KernelCache] that can be told that files have become longer.
type GrowingKernel interface {
	KernelCache
	// Grow tells that an inode has at least size bytes. It may wait for requests for pages.
	Grow(ino format.Ino, size uint64)
	// Prunes reports whether Prune works: then the inodes that the kernel still refers to are in
	// use.
	Prunes() bool
}

// SizingKernel is a [GrowingKernel] whose sizes can be corrected in both directions.
type SizingKernel interface {
	GrowingKernel
	// GrowUnlocked is Grow for a mount that does not have the write lock of the inode. It does not
	// wait for requests.
	GrowUnlocked(ino format.Ino, size uint64)
	// Shrink makes sure that the kernel's size of a file is at most what size returns, and reports
	// whether it could. A READ of the thread waits meanwhile. If the kernel's size is greater,
	// Shrink calls tooLong and makes the kernel send GETATTR.
	Shrink(ino format.Ino, thread int32, size func() uint64, tooLong func()) bool
}

// SyncingKernel is a [KernelCache] that may have dropped pages which are still on their way to the
// file system.
type SyncingKernel interface {
	KernelCache
	// SyncPages waits until dropped pages of the inodes, which have writable handles, are written.
	SyncPages(inos []format.Ino)
}

// RangeKernel is a [KernelCache] that can drop a part of a file.
type RangeKernel interface {
	KernelCache
	// InvalidateRange is InvalidateInode for the pages of the bytes [from, to).
	InvalidateRange(ino format.Ino, from, to int64)
}

// PausingKernel is a [KernelCache] whose requests may be held back.
type PausingKernel interface {
	KernelCache
	// BeginRevocation lets requests for pages and sizes be served before the invalidations, and
	// until end is called.
	BeginRevocation() (end func())
}

// namingKernel is a [KernelCache] that can drop names for less than InvalidateNames costs.
type namingKernel interface {
	// InvalidateGroupNames drops at least the names in the directories of the lock group of ino.
	InvalidateGroupNames(ino format.Ino)
}

// kernelAdapter makes a [coherence.Kernel] of a [KernelCache] that another program has written. A
// field is nil if the cache lacks that interface.
type kernelAdapter struct {
	KernelCache
	wrapped coherence.Kernel // the Kernel of package kernelcache, if the foreign cache embeds that one
	growing GrowingKernel
	sizing  SizingKernel
	syncing SyncingKernel
	ranges  RangeKernel
	pausing PausingKernel
	naming  namingKernel
}

func adaptKernel(k KernelCache, wrapped coherence.Kernel) *kernelAdapter {
	a := &kernelAdapter{KernelCache: k, wrapped: wrapped}
	a.growing, _ = k.(GrowingKernel)
	a.sizing, _ = k.(SizingKernel)
	a.syncing, _ = k.(SyncingKernel)
	a.ranges, _ = k.(RangeKernel)
	a.pausing, _ = k.(PausingKernel)
	a.naming, _ = k.(namingKernel)
	return a
}

func (a *kernelAdapter) InvalidateRange(ino format.Ino, from, to int64) {
	if a.ranges != nil {
		a.ranges.InvalidateRange(ino, from, to)
	}
}

func (a *kernelAdapter) InvalidateGroupNames(ino format.Ino) {
	if a.naming != nil {
		a.naming.InvalidateGroupNames(ino)
	} else {
		a.InvalidateNames()
	}
}

func (a *kernelAdapter) Changed(c coherence.Change) {
	if a.wrapped != nil {
		a.wrapped.Changed(c)
	}
}

func (a *kernelAdapter) LoseLock(format.Ino, uint64) {}
func (a *kernelAdapter) DoubtEnd(format.Ino, uint64) {}

func (a *kernelAdapter) FinishAppends(format.Ino, <-chan struct{}) (wait func()) { return nil }

func (a *kernelAdapter) Correct(c coherence.Correction) coherence.Corrected {
	if a.wrapped != nil {
		return a.wrapped.Correct(c)
	}
	if a.sizing == nil || !c.ForRead {
		return coherence.Corrected{}
	}
	size := func() uint64 {
		f, err := c.Inode()
		if err != nil {
			return maxFileSize
		}
		return f.Size
	}
	return coherence.Corrected{Lasts: a.sizing.Shrink(c.Ino, c.Thread, size, func() {})}
}

func (a *kernelAdapter) SyncPages(inos []format.Ino) {
	if a.syncing != nil {
		a.syncing.SyncPages(inos)
	}
}

func (a *kernelAdapter) BeginRevocation() (end func()) {
	if a.pausing == nil {
		return func() {}
	}
	return a.pausing.BeginRevocation()
}

func (a *kernelAdapter) Prunes() bool { return a.growing != nil && a.growing.Prunes() }

func (a *kernelAdapter) Sizing() coherence.Sizing {
	switch {
	case a.sizing != nil:
		return coherence.AllSizes
	case a.growing != nil:
		return coherence.GreaterSizes
	}
	return coherence.NoSizes
}

// The rules call the following methods only if Sizing allows it.

func (a *kernelAdapter) GrowPending(p *coherence.PendingSize) {
	if a.wrapped != nil {
		a.wrapped.GrowPending(p)
	} else {
		a.growing.Grow(p.Ino, p.Take())
	}
}

func (a *kernelAdapter) GrowUnlocked(ino format.Ino, size uint64) { a.sizing.GrowUnlocked(ino, size) }

func (a *kernelAdapter) Cover(ino format.Ino, _ int32, end uint64) (least uint64) {
	a.GrowUnlocked(ino, end)
	return end
}
