// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"maps"
	"slices"

	"scoutfs/tests/rig/testenv"
)

// Cases returns the cases of a slow test: all, or under -short only the first.
func Cases[T any](all []T) []T { return testenv.Size(all, all[:1]) }

// NamedCases is [Cases] for a map. Its first case is that with the least name.
func NamedCases[T any](all map[string]T) map[string]T {
	first := slices.Min(slices.Collect(maps.Keys(all)))
	return testenv.Size(all, map[string]T{first: all[first]})
}
