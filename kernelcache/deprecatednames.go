// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"context"

	"scoutfs/format"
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
