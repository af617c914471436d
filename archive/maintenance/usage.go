// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"iter"
	"strings"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/base/spill"
)

// use is what files need of an object.
type use struct {
	bytes int64 // the bytes that the copies take
	end   int64 // the end of the last copy that is current and not known to be damaged, or 0
}

func (u use) plus(v use) use { return use{env.SumOf(u.bytes, v.bytes), max(u.end, v.end)} }

// usageBatch is how many objects are added up in memory.
const usageBatch = 1024

// usage adds up the uses of all objects. Files name their objects in any order, and a search for
// each would read a page. So each batch adds records of its own, and a reader adds them up.
type usage struct {
	records      *spill.Map // keyed by destination, object and batch
	destinations map[string]bool
	batch        map[destination.Place]use
	batches      uint64
}

func newUsage(space *spill.Space) *usage {
	return &usage{records: space.NewMap(), destinations: make(map[string]bool), batch: make(map[destination.Place]use)}
}

func (u *usage) add(at destination.Place, v use) {
	u.batch[at] = u.batch[at].plus(v)
	if len(u.batch) >= usageBatch {
		u.flush()
	}
}

// flush must follow the last add. Many goroutines may then read.
func (u *usage) flush() {
	for at, v := range u.batch {
		u.destinations[at.Destination] = true
		u.records.Put(at.Destination+"\x00"+at.Object+"\x00"+spill.Key(u.batches),
			spill.Key(uint64(v.bytes), uint64(v.end)))
	}
	clear(u.batch)
	u.batches++
}

// in returns the used objects of a destination, in the order of their IDs.
func (u *usage) in(name string) iter.Seq2[string, use] {
	return func(yield func(string, use) bool) {
		var last string
		var sum use
		for key, value := range u.records.Scan(name + "\x00") {
			if id, _, _ := strings.Cut(key[len(name)+1:], "\x00"); id != last {
				if last != "" && !yield(last, sum) {
					return
				}
				last = strings.Clone(id)
				sum = use{}
			}
			sum = sum.plus(use{int64(spill.Number(value, 0)), int64(spill.Number(value, 1))})
		}
		if last != "" {
			yield(last, sum)
		}
	}
}

// bytesIn returns the bytes that files need of an object.
func (u *usage) bytesIn(name, id string) (bytes int64, isUsed bool) {
	for _, value := range u.records.Scan(name + "\x00" + id + "\x00") {
		bytes = env.SumOf(bytes, int64(spill.Number(value, 0)))
		isUsed = true
	}
	return bytes, isUsed
}

// lists returns [catalog.Lists.Live].
func (u *usage) lists() map[string]iter.Seq2[string, int64] {
	lists := make(map[string]iter.Seq2[string, int64])
	for name := range u.destinations {
		lists[name] = func(yield func(string, int64) bool) {
			u.in(name)(func(id string, v use) bool { return yield(id, v.bytes) })
		}
	}
	return lists
}
