// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

// WatchHolders does nothing.
//
// Deprecated: Mount points and overlays keep their names without it.
func (f *FS) WatchHolders() (stop func()) { return func() {} }
