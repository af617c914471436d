// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"iter"
	"slices"

	"github.com/goccy/go-json"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// NewestFirst orders entries of one volume. The time of day decides only where nothing else can.
func NewestFirst(x, y *container.Entry) int {
	order := cmp.Compare(y.Seq, x.Seq)
	if order == 0 && x.Ino == y.Ino {
		order = cmp.Compare(y.Version, x.Version)
	}
	return cmp.Or(order, cmp.Compare(y.Seen, x.Seen), cmp.Compare(y.Ino, x.Ino))
}

// Rank returns a key that sorts the entries of different inodes as [NewestFirst] does.
func Rank(e *container.Entry) string { return spill.Key(^e.Seq, ^uint64(e.Seen)^1<<63, ^uint64(e.Ino)) }

// InoOfRank returns the inode of a [Rank].
func InoOfRank(rank string) format.Ino { return format.Ino(^spill.Number(rank, 2)) }

// InoKey returns the key of an inode in a map.
func InoKey(ino format.Ino) string { return spill.Key(uint64(ino)) }

// Entries has the newest entry of each inode, with the copies of all its entries. Each entry that
// it returns belongs to the caller.
//
// If its timeline has an end in time, later entries add only copies of the data that the inode had
// then.
type Entries struct {
	timeline *Timeline
	records  *spill.Map
	// whole are dumps that would have found each inode that they do not say they may lack.
	whole []*dump
}

// record is what [Entries] knows of an inode.
type record struct {
	*container.Entry
	LastSeq uint64 // the greatest Seq among the entries of the inode
}

// NewSet returns an empty set that does not ask whether its inodes were deleted.
func (tl *Timeline) NewSet() *Entries { return &Entries{timeline: tl, records: tl.Space.NewMap()} }

func (tl *Timeline) encode(v any) string {
	b, err := json.Marshal(v)
	tl.Space.Fail(err)
	return string(b)
}

func (tl *Timeline) decode(text string, v any) bool {
	err := container.DecodeLine([]byte(text), v)
	tl.Space.Fail(err)
	return err == nil
}

// isCloser reports whether x says more than y about the end of the timeline.
func (tl *Timeline) isCloser(x, y *container.Entry) bool {
	if tl.IsLate(x) != tl.IsLate(y) {
		return tl.IsLate(y)
	}
	return (NewestFirst(x, y) < 0) != tl.IsLate(x)
}

// Add adds an entry, and may change it.
func (m *Entries) Add(e *container.Entry) {
	m.timeline.noteAge(e)
	r := record{e, e.Seq}
	if old, ok := m.recordOf(e.Ino); ok {
		if m.timeline.isCloser(old.Entry, e) {
			r, old = old, r
		}
		r.LastSeq = max(r.LastSeq, old.LastSeq)
		addCopies(r.Entry, old.Entry)
	}
	m.records.Put(InoKey(e.Ino), m.timeline.pack(r))
}

func (m *Entries) recordOf(ino format.Ino) (record, bool) {
	if text, ok := m.records.Get(InoKey(ino)); ok {
		return m.timeline.unpack(text)
	}
	return record{}, false
}

// addCopies gives an entry the copies of another entry of the same file.
func addCopies(e, other *container.Entry) {
	if e.Crtime != other.Crtime { // a copy of the volume gives the same numbers to other files
		return
	}
	for _, x := range other.Copies {
		i := slices.IndexFunc(e.Copies, func(y container.Copy) bool {
			return destination.PlaceOf(&x) == destination.PlaceOf(&y)
		})
		if i < 0 {
			e.Copies = append(e.Copies, x)
		} else {
			e.Copies[i].Mtime = cmp.Or(e.Copies[i].Mtime, x.Mtime)
			e.Copies[i].SHA256 = cmp.Or(e.Copies[i].SHA256, x.SHA256)
			e.Copies[i].IsMixed = e.Copies[i].IsMixed || x.IsMixed
		}
	}
}

// open returns nil for an inode that was last seen before a dump began that would have found it.
func (m *Entries) open(text string) *container.Entry {
	r, ok := m.timeline.unpack(text)
	wouldHave := func(d *dump) bool { return r.LastSeq < d.Seq && !d.mayLack(r.Ino) && len(d.from) > 0 }
	if !ok || slices.ContainsFunc(m.whole, wouldHave) {
		return nil
	}
	if m.timeline.hasEnd() {
		r.Copies = slices.DeleteFunc(r.Copies, func(c container.Copy) bool { return c.Version > r.Version })
	}
	return r.Entry
}

// Get returns the entry of an inode, or nil. If all its entries are late, it returns the first one.
func (m *Entries) Get(ino format.Ino) *container.Entry {
	if text, ok := m.records.Get(InoKey(ino)); ok {
		return m.open(text)
	}
	return nil
}

// has reports whether an entry of an inode was added.
func (m *Entries) has(ino format.Ino) bool { return m.records.Has(InoKey(ino)) }

// All returns the entries that are not late, by the numbers of their inodes.
func (m *Entries) All() iter.Seq[*container.Entry] {
	return func(yield func(*container.Entry) bool) {
		for _, text := range m.records.Scan("") {
			if e := m.open(text); e != nil && !m.timeline.IsLate(e) && !yield(e) {
				return
			}
		}
	}
}

// Sorted returns the entries of [Entries.All] that keep accepts, from the newest on.
func (m *Entries) Sorted(keep func(*container.Entry) bool) iter.Seq[*container.Entry] {
	return func(yield func(*container.Entry) bool) {
		order := m.timeline.Space.NewMap()
		defer order.Clear()
		for e := range m.All() {
			if keep(e) {
				order.Put(Rank(e), m.timeline.pack(record{Entry: e}))
			}
		}
		m.timeline.entriesOf(order)(yield)
	}
}

// entriesOf unpacks the values of a map.
func (tl *Timeline) entriesOf(m *spill.Map) iter.Seq[*container.Entry] {
	return func(yield func(*container.Entry) bool) {
		for _, text := range m.Scan("") {
			if r, ok := tl.unpack(text); !ok || !yield(r.Entry) {
				return
			}
		}
	}
}
