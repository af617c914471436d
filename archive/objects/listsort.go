// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"iter"
	"strings"
	"time"

	"scoutfs/base/spill"
)

// sorted is the List of a store whose server names objects in any order. It yields nothing of a
// listing that fails. Millions of objects do not fit in memory, so it sorts in temporary files.
// The last description of a key counts.
func sorted(s Store, prefix string, list func(add func(Info)) error) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		space := spill.New(spill.Options{}).OrMemory()
		defer space.Close()
		all := space.NewMap()
		err := list(func(o Info) {
			cold := uint64(0)
			if o.Cold {
				cold = 1
			}
			all.Put(o.Key, spill.Key(uint64(o.Size), uint64(o.Modified.Unix()), uint64(o.Modified.Nanosecond()), cold))
		})
		if err != nil {
			yield(Info{}, errorOf(s, "list", prefix, err))
			return
		}
		for key, value := range all.Scan("") {
			number := func(i int) int64 { return int64(spill.Number(value, i)) }
			if !yield(Info{strings.Clone(key), number(0), time.Unix(number(1), number(2)).UTC(), number(3) != 0}, nil) {
				return
			}
		}
		if err := space.Err(); err != nil {
			yield(Info{}, errorOf(s, "list", prefix, err))
		}
	}
}
