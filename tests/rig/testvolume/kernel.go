// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testvolume

import (
	"scoutfs/format"
	"scoutfs/volume/coherence"
)

// IdleKernel is a [coherence.Kernel] that knows each inode, and ignores what it is told. A test
// embeds it, and replaces the methods that it is about.
type IdleKernel struct{}

var _ coherence.Kernel = IdleKernel{}

// InvalidateInode implements [coherence.Kernel].
func (IdleKernel) InvalidateInode(format.Ino, bool) (known bool) { return true }

// InvalidateRange implements [coherence.Kernel].
func (IdleKernel) InvalidateRange(format.Ino, int64, int64) {}

// InvalidateGroupNames implements [coherence.Kernel].
func (IdleKernel) InvalidateGroupNames(format.Ino) {}

// Changed implements [coherence.Kernel].
func (IdleKernel) Changed(coherence.Change) {}

// SyncPages implements [coherence.Kernel].
func (IdleKernel) SyncPages([]format.Ino) {}

// BeginRevocation implements [coherence.Kernel].
func (IdleKernel) BeginRevocation() (end func()) { return func() {} }

// Prune implements [coherence.Kernel].
func (IdleKernel) Prune([]format.Ino) {}

// Prunes implements [coherence.Kernel].
func (IdleKernel) Prunes() bool { return false }

// Correct implements [coherence.Kernel].
func (IdleKernel) Correct(coherence.Correction) coherence.Corrected { return coherence.Corrected{} }

// FinishAppends implements [coherence.Kernel].
func (IdleKernel) FinishAppends(format.Ino, <-chan struct{}) (wait func()) { return nil }

// LoseLock implements [coherence.Kernel].
func (IdleKernel) LoseLock(format.Ino, uint64) {}

// DoubtEnd implements [coherence.Kernel].
func (IdleKernel) DoubtEnd(format.Ino, uint64) {}

// GrowPending implements [coherence.Kernel].
func (IdleKernel) GrowPending(p *coherence.PendingSize) { p.Take() }

// GrowUnlocked implements [coherence.Kernel].
func (IdleKernel) GrowUnlocked(format.Ino, uint64) {}

// Cover implements [coherence.Kernel].
func (IdleKernel) Cover(_ format.Ino, _ int32, end uint64) (least uint64) { return end }
