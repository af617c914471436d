// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"

	"scoutfs/btree"
	"scoutfs/format"
)

// insertRange adds a range to be merged to the items in root and returns where it starts. Its
// item's key lacks the zone of the start, so it may be that of a range elsewhere; then the range
// starts at another key near by.
func (e *treeEdit) insertRange(root *format.BtreeRoot, start, end format.Key) format.Key {
	for ; e.err == nil; start = otherStart(start) {
		key := format.KeyMergeRange(start)
		_, err := btree.Lookup(e.h.Cache, root, &key, nil)
		if errors.Is(err, btree.ErrNotFound) {
			e.insert(root, key, format.Bytes(&format.MergeRange{Start: start, End: end}))
			break
		}
		e.err = err
	}
	return start
}

// otherStart is another start for a range that has the same items and perhaps one
// more, which can be merged twice. Totals cannot; their Fourth is 0.
func otherStart(k format.Key) format.Key {
	if k.Zone == format.ZoneTotl && k.Fourth == 1 {
		k.Fourth = 255
		return k
	}
	return k.Dec()
}
