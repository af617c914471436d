// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package spill

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/s2"
)

// A table is a tree of compressed pages. A record of a page has three varints: how many bytes its
// key shares with the key before, how many follow, and the length of the value. Those bytes and the
// value come next. The records of an inner page have the last key and the place of each child.

const (
	pageBytes = 16 << 10 // the bytes of keys and values that fill a page
	maxHeight = 64
)

// ErrDamaged says that a table does not have the bytes that were written.
var ErrDamaged = fmt.Errorf("a page of the table is damaged: %w", syscall.EIO)

// Root is the place of a page, with which a reader finds all pages below it.
type Root struct {
	Offset int64  `json:"offset"`
	Size   int64  `json:"size"` // 0 for an empty table
	Sum    uint64 `json:"xxh64"`
	Height int    `json:"height"` // 0 for a leaf
}

// Writer writes a table.
type Writer struct {
	out    io.Writer
	size   int64
	err    error
	levels []*openPage
	packed []byte
}

type openPage struct {
	bytes          []byte
	last           string
	count, content int
}

// NewWriter starts a table at the start of out.
func NewWriter(out io.Writer) *Writer { return &Writer{out: out} }

// Add adds a record. Keys must ascend. The first error stays.
func (w *Writer) Add(key, value string) error {
	w.add(0, key, value)
	return w.err
}

func (w *Writer) add(height int, key, value string) {
	if height == len(w.levels) {
		w.levels = append(w.levels, new(openPage))
	}
	p, shared := w.levels[height], 0
	for shared < min(len(key), len(p.last)) && key[shared] == p.last[shared] {
		shared++
	}
	for _, n := range [...]int{shared, len(key) - shared, len(value)} {
		p.bytes = binary.AppendUvarint(p.bytes, uint64(n))
	}
	p.bytes, p.last = append(append(p.bytes, key[shared:]...), value...), key
	p.count, p.content = p.count+1, p.content+len(key)+len(value)
	if p.content >= pageBytes && (height == 0 || p.count > 1) { // each level must be smaller
		w.passUp(height)
	}
}

func (w *Writer) passUp(height int) {
	last := w.levels[height].last
	r := w.flush(height)
	w.add(height+1, last, Key(uint64(r.Offset), uint64(r.Size), r.Sum))
}

func (w *Writer) flush(height int) Root {
	p := w.levels[height]
	//lint:ignore SA1019 S2 is the stored format, which release 0.7 must read.
	w.packed = s2.Encode(w.packed[:cap(w.packed)], p.bytes)
	r := Root{w.size, int64(len(w.packed)), xxhash.Sum64(w.packed), height}
	if w.err == nil {
		_, w.err = w.out.Write(w.packed)
	}
	*p, w.size = openPage{bytes: p.bytes[:0]}, w.size+r.Size
	return r
}

// Close writes the rest.
func (w *Writer) Close() (r Root, _ error) {
	for height := 0; height < len(w.levels); height++ {
		switch {
		case height == len(w.levels)-1:
			r = w.flush(height)
		case w.levels[height].count > 0:
			w.passUp(height)
		}
	}
	return r, w.err
}

type record struct{ key, value string }

// seek returns the records of a sorted list from a key on.
func seek(list []record, key string) []record {
	i, _ := slices.BinarySearchFunc(list, key, func(r record, key string) int { return strings.Compare(r.key, key) })
	return list[i:]
}

// Table reads a table.
type Table struct {
	root  Root
	read  func(off, n int64) ([]byte, error)
	limit int // the most bytes that a page may have
	cache *cache
}

// OpenTable returns the reader of a table that is stored elsewhere, and whose pages have at most
// limit bytes. It shares the cache of the space.
func (s *Space) OpenTable(root Root, limit int, read func(off, n int64) ([]byte, error)) *Table {
	return &Table{root, read, limit, &s.cache}
}

func (t *Table) page(r Root) ([]record, error) {
	at := pageID{t, r.Offset}
	if list := t.cache.get(at); list != nil {
		return list, nil
	}
	if r.Offset < 0 || r.Size < 0 || r.Size > int64(t.limit) || r.Height < 0 || r.Height > maxHeight {
		return nil, ErrDamaged
	}
	b, err := t.read(r.Offset, r.Size)
	if err != nil {
		return nil, err
	}
	if xxhash.Sum64(b) != r.Sum {
		return nil, ErrDamaged
	}
	list := decodePage(b, t.limit)
	if list == nil {
		return nil, ErrDamaged
	}
	t.cache.put(at, list)
	return list, nil
}

// decodePage returns nil for a page that makes no sense.
func decodePage(packed []byte, limit int) (list []record) {
	if n, err := s2.DecodedLen(packed); err != nil || n > limit {
		return nil
	}
	b, err := s2.Decode(nil, packed)
	if err != nil {
		return nil
	}
	var text strings.Builder // all records share its memory
	text.Grow(max(len(b), min(8*len(b), pageBytes+pageBytes/8)))
	for last := ""; len(b) > 0; {
		var n [3]int
		for i := range n {
			v, size := binary.Uvarint(b)
			if size <= 0 || v > uint64(limit) {
				return nil
			}
			n[i], b = int(v), b[size:]
		}
		start := text.Len()
		if n[0] > len(last) || n[1]+n[2] > len(b) || start > limit {
			return nil
		}
		text.WriteString(last[:n[0]])
		text.Write(b[:n[1]+n[2]])
		both := text.String()[start:]
		last, b = both[:n[0]+n[1]], b[n[1]+n[2]:]
		list = append(list, record{last, both[len(last):]})
	}
	return list
}

// cursor goes through sorted records.
type cursor struct {
	table *Table     // nil if leaf has all records
	from  string     // the least key
	leaf  []record   // the records from the current one on; empty at the end
	above [][]record // what is left of the inner pages, from the root down
}

func (t *Table) seek(key string) (*cursor, error) {
	c := &cursor{table: t, from: key}
	if t.root.Size == 0 {
		return c, nil
	}
	if err := c.enter(t.root); err != nil {
		return nil, err
	}
	return c, c.settle()
}

func (c *cursor) enter(r Root) error {
	list, err := c.table.page(r)
	list = seek(list, c.from)
	if r.Height == 0 {
		c.leaf = list
	} else {
		c.above = append(c.above, list)
	}
	return err
}

// settle goes to the next leaf if the present one is used up.
func (c *cursor) settle() error {
	for len(c.leaf) == 0 && len(c.above) > 0 {
		last := len(c.above) - 1
		if len(c.above[last]) == 0 {
			c.above = c.above[:last]
			continue
		}
		v := c.above[last][0].value
		c.above[last] = c.above[last][1:]
		if len(v) != 3*8 {
			return ErrDamaged
		}
		child := Root{int64(Number(v, 0)), int64(Number(v, 1)), Number(v, 2), c.table.root.Height - last - 1}
		if err := c.enter(child); err != nil {
			return err
		}
	}
	return nil
}

func (c *cursor) next() error {
	c.leaf = c.leaf[1:]
	return c.settle()
}

// Scan calls fn for the records whose keys start with a prefix, in order.
func (t *Table) Scan(prefix string, fn func(key, value string) error) error {
	c, err := t.seek(prefix)
	for ; err == nil && len(c.leaf) > 0 && strings.HasPrefix(c.leaf[0].key, prefix); err = c.next() {
		if err := fn(c.leaf[0].key, c.leaf[0].value); err != nil {
			return err
		}
	}
	return err
}

type pageID struct {
	table  *Table
	offset int64
}

// cache has the pages that were used last. It drops the older half when the newer one is full.
type cache struct {
	newer, older map[pageID][]record
	bytes, limit int // the size of the newer half, and its limit
}

func (c *cache) get(at pageID) []record {
	list := c.newer[at]
	if list == nil {
		if list = c.older[at]; list != nil {
			c.put(at, list)
		}
	}
	return list
}

func (c *cache) put(at pageID, list []record) {
	if c.newer == nil || c.bytes > c.limit {
		c.newer, c.older, c.bytes = make(map[pageID][]record), c.newer, 0
	}
	last := list[len(list)-1]
	c.newer[at], c.bytes = list, c.bytes+pageBytes+32*cap(list)+len(last.key)+len(last.value)
}
