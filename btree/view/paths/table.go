// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package paths

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"os"
	"slices"
	"sort"

	"scoutfs/base/spill"
	"scoutfs/format"
)

// A page has whole records, and zeros after them. A record has the inode, the parent, the position,
// the length of the name, and the name.
const (
	pageSize   = 1024
	recordHead = 25
)

// Options say how much memory a table takes, and where the rest of it goes.
type Options struct {
	Memory int // bytes; default 4 MiB
	// Avoid reports whether a directory of the host is in the volume that is being read. It may be
	// nil.
	Avoid func(dir string) bool
}

// TempFile makes a file without a name in [spill.TempDir].
func (o *Options) TempFile() (*os.File, error) {
	dir, err := spill.TempDir("", o.Avoid)
	if err != nil {
		return nil, TempError(err)
	}
	f, err := spill.CreateTemp(dir)
	if err != nil {
		return nil, TempError(err)
	}
	return f, nil
}

// TempError adds advice to the failure of a temporary file.
func TempError(err error) error {
	return fmt.Errorf("cannot use a temporary file: %w: set TMPDIR to a directory with free space outside of "+
		"the volume", err)
}

// Entry is a directory with its only name.
type Entry struct {
	Ino, Parent format.Ino
	Name        []byte
	Pos         uint64 // the position of the name in the parent
}

// Table has the parent and the name of directories. Its memory is bounded: the rest is in a
// temporary file. After the last Add, many goroutines may read it, each with its own [Reader].
// A [spill.Map] is too slow for this, since a random lookup in it decodes a compressed page.
type Table struct {
	o      Options
	memory [][]byte // the first pages
	file   *os.File // the other pages that are full
	open   []byte   // the last page
	full   int      // the number of complete pages
	last   format.Ino

	index  []format.Ino // the first inode of every stride'th page
	stride int
}

// NewTable returns an empty table, which the caller must close.
func NewTable(o Options) *Table {
	o.Memory = cmp.Or(o.Memory, 4<<20)
	return &Table{o: o, stride: 1, open: make([]byte, 0, pageSize)}
}

// Close removes the temporary file.
func (t *Table) Close() {
	if t.file != nil {
		_ = t.file.Close() // the contents are not needed any more
	}
}

// Add adds a directory. Inode numbers must ascend.
func (t *Table) Add(e Entry) error {
	if e.Ino <= t.last || len(e.Name) > 255 {
		return fmt.Errorf("directory %d follows %d, or its name has more than 255 bytes", e.Ino, t.last)
	}
	if len(t.open)+recordHead+len(e.Name) > pageSize {
		if err := t.closePage(); err != nil {
			return err
		}
	}
	if len(t.open) == 0 && t.full%t.stride == 0 {
		t.addToIndex(e.Ino)
	}
	t.open, t.last = appendRecord(t.open, e), e.Ino
	return nil
}

// addToIndex forgets every other element when the index has a quarter of the memory.
func (t *Table) addToIndex(first format.Ino) {
	if n := len(t.index); n%2 == 0 && n > t.o.Memory/32 {
		for i := range n / 2 {
			t.index[i] = t.index[2*i]
		}
		t.index, t.stride = t.index[:n/2], 2*t.stride
	}
	t.index = append(t.index, first)
}

func (t *Table) closePage() (err error) {
	page := t.open[:pageSize]
	clear(page[len(t.open):])
	if t.full < t.o.Memory/pageSize {
		t.memory = append(t.memory, slices.Clone(page))
	} else {
		if t.file == nil {
			if t.file, err = t.o.TempFile(); err != nil {
				return err
			}
		}
		if _, err := t.file.WriteAt(page, t.offset(t.full)); err != nil {
			return TempError(err)
		}
	}
	t.open, t.full = t.open[:0], t.full+1
	return nil
}

func (t *Table) offset(page int) int64 { return int64(page-len(t.memory)) * pageSize }

func appendRecord(b []byte, e Entry) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Ino))
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Parent))
	b = binary.LittleEndian.AppendUint64(b, e.Pos)
	return append(append(b, byte(len(e.Name))), e.Name...)
}

// records returns the records of a page.
func records(b []byte) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for len(b) >= recordHead {
			number, end := binary.LittleEndian.Uint64, recordHead+int(b[recordHead-1])
			e := Entry{format.Ino(number(b)), format.Ino(number(b[8:])), b[recordHead:end], number(b[16:])}
			if e.Ino == 0 || !yield(e) {
				return
			}
			b = b[end:]
		}
	}
}

// Reader reads a table for one goroutine. The names that it returns are valid until its next call.
type Reader struct {
	t      *Table
	buf    [pageSize]byte
	loaded int // the page in buf
}

// Reader returns a new reader.
func (t *Table) Reader() *Reader { return &Reader{t: t, loaded: -1} }

func (r *Reader) page(nr int) ([]byte, error) {
	switch t := r.t; {
	case nr < len(t.memory):
		return t.memory[nr], nil
	case nr == t.full:
		return t.open, nil
	case nr != r.loaded:
		r.loaded = -1
		if _, err := t.file.ReadAt(r.buf[:], t.offset(nr)); err != nil {
			return nil, TempError(err)
		}
		r.loaded = nr
	}
	return r.buf[:], nil
}

// Lookup returns a directory, and reports whether the table has it.
func (r *Reader) Lookup(ino format.Ino) (_ Entry, ok bool, _ error) {
	t := r.t
	lo := (sort.Search(len(t.index), func(i int) bool { return t.index[i] > ino }) - 1) * t.stride
	if lo < 0 {
		return Entry{}, false, nil
	}
	for hi := min(lo+t.stride-1, t.full); lo < hi; {
		middle := (lo + hi + 1) / 2
		b, err := r.page(middle)
		if err != nil {
			return Entry{}, false, err
		}
		if len(b) > 0 && format.Ino(binary.LittleEndian.Uint64(b)) <= ino {
			lo = middle
		} else {
			hi = middle - 1
		}
	}
	b, err := r.page(lo)
	for len(b) >= recordHead && format.Ino(binary.LittleEndian.Uint64(b)) != ino {
		b = b[recordHead+int(b[recordHead-1]):]
	}
	for e := range records(b) {
		return e, true, nil
	}
	return Entry{}, false, err
}
