// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"io"
	"strings"

	"scoutfs/base/pax"
)

// SparseSuffix ends the names of the objects in which all files are sparse members. Only the name
// says so for a copy whose record release 0.2 has rewritten.
const SparseSuffix = "-sparse"

// IsSparse reports whether the copy is a map and the data without the holes. Its checksum then
// leaves out the blocks of zeros: see doc/design/archive.md#sparse-members.
func (c *Copy) IsSparse() bool { return strings.HasSuffix(c.Object, SparseSuffix) }

// maxHashedHoles is how many bytes of holes are worth hashing so that xxhsum can check a file.
const maxHashedHoles = 1 << 30

// AddSparse is [Writer.Add] for an object with [SparseSuffix]. data writes the contents of the
// file, which lie in the ranges of m. If data is nil, the call only adds to [Writer.Size].
func (w *Writer) AddSparse(e *Entry, m Map, data func(io.WriterAt) error) (*Copy, error) {
	text, sum, plain := m.Encode(e.Size), NewBlockHasher(e.Size), (*Hasher)(nil)
	sums := io.WriterAt(sum)
	if e.Size-m.Bytes() <= maxHashedHoles {
		plain = NewPlainHasher(e.Size)
		sums = Tee(sum, plain)
	}
	h, err := w.start(e)
	if err != nil {
		return nil, err
	}
	h.Size = int64(len(text)) + m.Bytes()
	if err := pax.WriteSparseHeader(&w.out, *h, uint64(e.Ino), e.Size); err != nil {
		return nil, err
	}
	table := w.newPieceTable(text, m.Bytes())
	off, _, err := w.contents(h, func(out io.Writer) error {
		if _, err := out.Write(text); err != nil {
			return err
		}
		if data == nil { // only the size is wanted
			w.out.n += m.Bytes()
			return nil
		}
		stream := NewStream(table.tee(out), m)
		if err := data(Tee(sums, stream)); err != nil {
			return err
		}
		return stream.Fill(e.Size)
	})
	if err != nil {
		return nil, err
	}
	c := w.copyOf(e, off, Sum(sum.Finish()))
	c.Stored = h.Size
	added := addedFile{entry: e, copy: c, isListed: plain != nil, table: table}
	if plain != nil && data != nil {
		added.plain = Sum(plain.Finish())
	}
	return c, w.finish(added, h.Name)
}
