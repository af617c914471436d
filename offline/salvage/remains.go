// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"slices"

	"scoutfs/btree/view"
	"scoutfs/format"
)

// remains are what the damaged leaves still show. Their checksums are wrong, so the salvage takes
// from them only what something else confirms, and the attributes of directories. It never takes
// the contents of a file.
type remains struct {
	files   map[format.Ino]*file
	copies  map[link]int // how many of its three items each entry has
	links   map[format.Ino][]link
	deleted map[format.Key]bool
	rules   []view.Item // quota rules, whose keys have a hash of the value
}

func newRemains() remains {
	return remains{
		files: make(map[format.Ino]*file), copies: make(map[link]int), links: make(map[format.Ino][]link),
		deleted: make(map[format.Key]bool),
	}
}

func (r *remains) add(items []view.Item) {
	slices.SortFunc(items, func(a, b view.Item) int { return a.Key.Compare(&b.Key) })
	for i := range items {
		it := &items[i]
		switch {
		case it.Value == nil:
			r.deleted[it.Key] = true
		case it.Key.Zone == format.ZoneQuota && it.Key == format.KeyQuota(format.Hash64(it.Value), it.Key.Third):
			r.rules = append(r.rules, *it)
		}
		if it.Key.Zone != format.ZoneFS {
			continue
		}
		if l, ok := parseLink(it); ok {
			if r.copies[l]++; r.copies[l] == 2 {
				r.links[l.ino] = append(r.links[l.ino], l)
			}
		}
		ino := format.Ino(it.Key.First)
		if r.files[ino] == nil {
			r.files[ino] = &file{ino: ino}
		}
		if it.Value != nil {
			r.files[ino].add(it)
		}
	}
}
