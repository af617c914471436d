// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package alloc

import (
	"container/list"
	"slices"
	"sort"

	"scoutfs/format"
)

const (
	maxRunways = 4096
	maxSpares  = 64
	maxBegun   = 1024
)

// runway is a run of free blocks that the allocator keeps clear for the next writes of one file. It
// is only advice: the blocks stay in the tree of free extents until data arrives for them. So a
// runway takes no space, and a crash, a full volume or the server may end it at any time.
type runway struct {
	extent
	first uint64       // the block of the file that belongs at start
	left  uint64       // how many blocks have not been given out
	tail  format.Blkno // no block from here on has been given out
	file  *runwayFile
	age   *list.Element
}

// from returns the part of the runway from the place of a block of the file on.
func (l *runway) from(iblock uint64) extent {
	skip := iblock - l.first
	return extent{l.start + format.Blkno(skip), l.n - skip}
}

// runwayFile is a file that has runways.
type runwayFile struct {
	ino format.Ino
	// isScattered says that the file is not written in ascending order. Otherwise it has one
	// runway.
	isScattered bool
	runways     []*runway // the oldest first
}

// runwayFor returns the runway that has a place for a block of the file, or nil. f may be nil.
func (f *runwayFile) runwayFor(iblock uint64) *runway {
	if f == nil {
		return nil
	}
	for _, l := range f.runways {
		if !f.isScattered {
			l.first = iblock // the holes of such a file will stay, so they get no room
		}
		if iblock >= l.first && iblock-l.first < l.n {
			return l
		}
	}
	return nil
}

// runways are all runways of a mount. They do not overlap.
type runways struct {
	files   map[format.Ino]*runwayFile
	byStart []*runway
	byAge   list.List // the runway that was used last is at the back
	blocks  uint64    // the sum of their fields left
	// spares are the unused tails of former runways, the newest last. New runways begin there, so
	// that no gaps stay between files that were written at the same time.
	spares []extent
	// begun has the files with a write that continued no data, since they were last closed. A file
	// that another one has displaced here keeps its runways until they are the oldest.
	begun [maxBegun]format.Ino
}

// index returns the position in byStart of the first runway that ends behind a block.
func (ls *runways) index(b format.Blkno) int {
	return sort.Search(len(ls.byStart), func(i int) bool { return ls.byStart[i].end() > b })
}

// oldest returns the runway that has been unused for the longest time. There must be one.
func (ls *runways) oldest() *runway { return ls.byAge.Front().Value.(*runway) }

func (ls *runways) add(ino format.Ino, first uint64, x extent, isScattered bool) *runway {
	if ls.files == nil {
		ls.files = make(map[format.Ino]*runwayFile)
	}
	f := ls.files[ino]
	if f == nil {
		f = &runwayFile{ino: ino, isScattered: isScattered}
		ls.files[ino] = f
	}
	l := &runway{extent: x, first: first, left: x.n, tail: x.start, file: f}
	l.age = ls.byAge.PushBack(l)
	f.runways = append(f.runways, l)
	ls.byStart = slices.Insert(ls.byStart, ls.index(x.start), l)
	ls.blocks += x.n
	return l
}

// use notes that a part of a runway has been given out.
func (ls *runways) use(l *runway, x extent) {
	l.tail = max(l.tail, x.end())
	if x.n >= l.left || x.n == l.n {
		ls.drop(l)
		return
	}
	l.left -= x.n
	ls.blocks -= x.n
	if x.start == l.start {
		l.extent = extent{x.end(), l.n - x.n}
		l.first += x.n
	}
	ls.byAge.MoveToBack(l.age)
}

func (ls *runways) drop(l *runway) {
	i := ls.index(l.start)
	ls.byStart = slices.Delete(ls.byStart, i, i+1)
	ls.byAge.Remove(l.age)
	ls.blocks -= l.left
	f := l.file
	f.runways = slices.DeleteFunc(f.runways, func(other *runway) bool { return other == l })
	if len(f.runways) == 0 {
		delete(ls.files, f.ino)
	}
	if l.tail < l.end() {
		ls.addSpare(extent{l.tail, uint64(l.end() - l.tail)})
	}
}

func (ls *runways) addSpare(x extent) {
	if len(ls.spares) == maxSpares {
		ls.spares = slices.Delete(ls.spares, 0, 1)
	}
	ls.spares = append(ls.spares, x)
}

// clearFront returns the part of x before the first runway in it, which may be empty.
func (ls *runways) clearFront(x extent) extent {
	if i := ls.index(x.start); i < len(ls.byStart) && ls.byStart[i].start < x.end() {
		x.n = uint64(max(ls.byStart[i].start, x.start) - x.start)
	}
	return x
}

// longestClear returns the longest part of x that is neither in a runway nor at the edge of the
// device. It may be empty.
func (ls *runways) longestClear(x extent) (best extent) {
	for at := max(x.start, format.DataEdge); at < x.end(); at = ls.byStart[ls.index(at)].end() {
		part := ls.clearFront(extent{at, uint64(x.end() - at)})
		if part.n > best.n {
			best = part
		}
		if part.end() == x.end() {
			break
		}
	}
	return best
}
