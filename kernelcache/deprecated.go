// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"context"

	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
	"scoutfs/volume"
)

// PinNames does nothing.
//
// Deprecated: Mount points and overlays keep their names without it.
func (k *Cache) PinNames(context.Context, *volume.Volume, string) {}

// NameTimeout returns 0 seconds, which is right for any name.
//
// Deprecated: Package fusefs chooses the timeout of each name.
func (k *Cache) NameTimeout() uint64 { return 0 }

// Listed does nothing.
//
// Deprecated: No revocation waits for a list of names.
func (k *Cache) Listed() {}

// ListRead does nothing.
//
// Deprecated: No revocation waits for a list of names.
func (k *Cache) ListRead(uint64) {}

// Moving does nothing.
//
// Deprecated: A name with a timeout of 0 can move freely.
func (k *Cache) Moving(_, _ format.Ino) {}

// Names lets the kernel keep none of the names in a reply.
//
// Deprecated: Package fusefs chooses the timeout of each name.
type Names struct{}

// NamesIn returns the zero value.
//
// Deprecated: Package fusefs chooses the timeout of each name.
func (k *Cache) NamesIn(format.Ino) Names { return Names{} }

// Timeout returns 0 seconds.
func (Names) Timeout() uint64 { return 0 }

// Listed does nothing.
func (Names) Listed(uint64) {}

// Walked does nothing.
func (Names) Walked() {}

// DroppedRecently is true at least if pages of an inode were dropped a moment ago.
//
// Deprecated: use WasInvalidated.
func (k *Cache) DroppedRecently(ino format.Ino) bool { return k.WasInvalidated(ino) }

// GrowPending is [Cache.Grow] for a size that a truncation can lower meanwhile.
//
// Deprecated: package volume calls the rules itself.
func (k *Cache) GrowPending(p *coherence.PendingSize) { k.inodes.GrowPending(p) }

// Changed follows a change that an earlier reply could hide.
//
// Deprecated: package volume calls the rules itself.
func (k *Cache) Changed(c coherence.Change) { k.inodes.Changed(c) }

// MayClear does nothing.
//
// Deprecated: only the daemon's own stat changes the kernel's size.
func (k *Cache) MayClear(coherence.NewEnd) {}

// Shrink implements [volume.SizingKernel]. Its GETATTR does not reach the volume, so it has no need
// to call tooLong.
//
// Deprecated: package volume calls the rules itself.
func (k *Cache) Shrink(ino format.Ino, thread int32, size func() uint64, tooLong func()) bool {
	return coherence.ReleasedCache{Cache: &k.inodes}.Shrink(ino, thread, size, tooLong)
}

// Grown is [Cache.Grow]; the last byte is not needed.
//
// Deprecated: use Grow.
func (k *Cache) Grown(ino format.Ino, size uint64, _ []byte) { k.Grow(ino, size) }

// Sized does nothing.
//
// Deprecated: use Files.
func (k *Cache) Sized(ino format.Ino, thread uint32) {}
