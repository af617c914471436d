// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/base/spill"
	"scoutfs/base/text"
	"scoutfs/format"
)

// Share is the copies that the files of one project, user or group have in one destination. Its
// bytes are those before compression, without holes and headers.
type Share struct {
	Owner       uint64
	Destination string
	Sum
}

// Bill adds up the copies that the files at and below the paths record, by one of [policy.Owners].
// A copy that several files share counts for the one with the lowest inode number. Bill asks no
// destination, records nothing, and fails unless it has read all files.
func (m *Tasks) Bill(ctx context.Context, paths []string, by string) ([]Share, error) {
	kind, names := slices.Index(policy.Owners, by), m.dir.Policy().Names()
	space := m.censusSpace()
	defer space.Close()
	// Sorting brings the files that share a copy together, without a search for each.
	copies, missed := space.NewMap(), 0
	err := m.scanTops(ctx, paths, func(_ string, f *inode.File) error {
		for i := range f.Copies {
			c := &f.Copies[i]
			if to := slices.Index(names, c.Destination); to >= 0 && !c.Damaged {
				copies.Put(c.Object+"/"+spill.Key(uint64(to), uint64(c.Offset), uint64(f.Ino)),
					spill.Key(f.Owners()[kind], uint64(to), uint64(destination.StoredBytes(c))))
			}
		}
		return nil
	}, func(_, _ format.Ino) { missed++ })
	if err == nil && missed > 0 {
		err = fmt.Errorf("the sums would lack inodes that cannot be read: 'scoutfs archive audit' names them: %w",
			text.Explained(unix.EIO))
	}
	if err != nil {
		return nil, err
	}
	sums, last := make(map[[2]uint64]Share), ""
	for key, value := range copies.Scan("") {
		if place := key[:len(key)-len(spill.Key(0))]; place != last {
			at := [2]uint64{spill.Number(value, 0), spill.Number(value, 1)}
			s := Share{at[0], names[at[1]], sums[at].Sum}
			s.add(int64(spill.Number(value, 2)))
			sums[at], last = s, place
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(x, y Share) int {
		return cmp.Or(cmp.Compare(x.Owner, y.Owner), cmp.Compare(x.Destination, y.Destination))
	}), space.Err()
}
