// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package traits has what a store may tell the archiver beyond the methods of objects.Store.
package traits

// Traits say how the archiver should use a store. The zero value suits a disk.
type Traits struct {
	// TrustsUploads is set if a Put that has succeeded counts as the verification of an object,
	// because the server has compared a checksum.
	TrustsUploads bool
	// WarmIndexes is set if objects are or become cold, so that their indexes need a readable copy.
	WarmIndexes bool
}

// Of returns the traits of a store.
func Of(store any) Traits {
	if s, ok := store.(interface{ Traits() Traits }); ok {
		return s.Traits()
	}
	return Traits{}
}
