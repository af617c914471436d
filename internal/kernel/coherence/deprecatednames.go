// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import "scoutfs/format"

// Programs of release 0.3 can reach these methods through kernelcache.Files.Rules.

// Names is the argument of deprecated methods.
type Names struct{}

// InvalidateNames does nothing.
//
// Deprecated: use [NameRules].
func (*Cache) InvalidateNames() {}

// InvalidateGroupNames does nothing.
//
// Deprecated: use [NameRules].
func (*Cache) InvalidateGroupNames(format.Ino) {}

// Listed does nothing.
//
// Deprecated: use [NameRules].
func (*Cache) Listed() {}

// Listing does nothing.
//
// Deprecated: use [NameRules].
func (*Cache) Listing(Names, uint64) {}

// ListRead does nothing.
//
// Deprecated: use [NameRules].
func (*Cache) ListRead(uint64) {}

// Moving does nothing.
//
// Deprecated: use [NameRules].
func (*Cache) Moving(_, _ format.Ino) {}

// Walked does nothing.
//
// Deprecated: use [NameRules].
func (*Cache) Walked(Names) {}

// NamesIn returns the zero value.
//
// Deprecated: use [NameRules].
func (*Cache) NamesIn(format.Ino) Names { return Names{} }

// MayKeep returns false, which is right for any name.
//
// Deprecated: use [NameRules].
func (*Cache) MayKeep(Names) bool { return false }
