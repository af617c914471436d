// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"io/fs"
	"slices"

	"scoutfs/archive/env"
	"scoutfs/format"
)

// AnyMarked reports whether agents have marked files of a volume. The totals may be 20 s old, so
// they decide only if the search fails.
func AnyMarked(v env.Volume) (bool, error) {
	var err error
	for s := Pending; s <= Damaged && err == nil; s++ {
		err = v.Search(StateMark(s), func([]format.Ino) error { return fs.SkipAll })
	}
	if err == nil || err == fs.SkipAll {
		return err != nil, nil
	}
	totals, err := v.Totals([3]uint64{StateTotal}, int(Damaged))
	return slices.ContainsFunc(totals, func(t format.IocXattrTotal) bool {
		return t.Name[0] == StateTotal && t.Name[1]-1 < uint64(Damaged) && t.Name[2] == 0 && t.Count > 0
	}), err
}

// LastMarked returns the greatest inode that has a state. It needs nothing of the state directory,
// and unlike the index of changes it does not miss a file that never rests.
func LastMarked(v env.Volume) (last format.Ino, _ error) {
	for s := Pending; s <= Damaged; s++ {
		err := v.Search(StateMark(s), func(inos []format.Ino) error {
			last = max(last, slices.Max(inos))
			return nil
		})
		if err != nil {
			return last, err
		}
	}
	return last, nil
}
