// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package traits

import "context"

// LateVerifier is a store that reads a new object back by itself, some time after its Put.
type LateVerifier interface {
	// IsReadBack reports whether that has happened, and otherwise has it done soon.
	IsReadBack(ctx context.Context, key string) (bool, error)
}

// IsReadBack asks a store if it is a [LateVerifier]. The archiver has verified the objects of
// others.
func IsReadBack(ctx context.Context, store any, key string) (bool, error) {
	if v, ok := store.(LateVerifier); ok {
		return v.IsReadBack(ctx, key)
	}
	return true, nil
}
