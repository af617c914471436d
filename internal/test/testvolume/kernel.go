// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testvolume

import (
	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
)

// IdleKernel is a [coherence.Kernel] that knows each inode, and ignores what it is told. A test
// embeds it, and replaces the methods that it is about.
type IdleKernel struct{}

var _ coherence.Kernel = IdleKernel{}

func (IdleKernel) InvalidateInode(format.Ino, bool) (known bool)           { return true }
func (IdleKernel) InvalidateRange(format.Ino, int64, int64)                {}
func (IdleKernel) InvalidateGroupNames(format.Ino)                         {}
func (IdleKernel) Changed(coherence.Change)                                {}
func (IdleKernel) SyncPages([]format.Ino)                                  {}
func (IdleKernel) BeginRevocation() (end func())                           { return func() {} }
func (IdleKernel) Prune([]format.Ino)                                      {}
func (IdleKernel) Prunes() bool                                            { return false }
func (IdleKernel) Correct(coherence.Correction) coherence.Corrected        { return coherence.Corrected{} }
func (IdleKernel) FinishAppends(format.Ino, <-chan struct{}) (wait func()) { return nil }
func (IdleKernel) LoseLock(format.Ino, uint64)                             {}
func (IdleKernel) DoubtEnd(format.Ino, uint64)                             {}
func (IdleKernel) GrowPending(p *coherence.PendingSize)                    { p.Take() }
func (IdleKernel) GrowUnlocked(format.Ino, uint64)                         {}
func (IdleKernel) Cover(_ format.Ino, _ int32, end uint64) (least uint64)  { return end }
