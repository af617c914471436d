// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"

	"scoutfs/archive/internal/layout"
)

// SparseSuffix ends the names of the objects in which all files are sparse members. The name says
// so because agents of release 0.2 drop unknown fields when they rewrite the record of a
// copy.
const SparseSuffix = "-sparse"

// IsSparse reports whether the copy is a map and the data without the holes. Its checksum then
// leaves out the blocks of zeros: see doc/design/archive.md#sparse-members.
func (c *Copy) IsSparse() bool { return strings.HasSuffix(c.Object, SparseSuffix) }

// maxHashedHoles is how many bytes of holes are worth hashing so that xxhsum can check a file.
const maxHashedHoles = 1 << 30

// AddSparse is [Writer.Add] for an object with [SparseSuffix]. data writes the contents of the
// file, which lie in the ranges of m. If data is nil, the call only adds to [Writer.Size].
func (w *Writer) AddSparse(e *Entry, m layout.Map, data func(io.WriterAt) error) (*Copy, error) {
	text, sum, plain := m.Encode(e.Size), layout.NewBlockSum(e.Size), (*layout.Sum)(nil)
	sums := io.WriterAt(sum)
	if e.Size-m.Bytes() <= maxHashedHoles {
		plain = layout.NewPlainSum(e.Size)
		sums = layout.Tee(sum, plain)
	}
	h, err := w.start(e)
	if err != nil {
		return nil, err
	}
	h.Size = int64(len(text)) + m.Bytes()
	if err := writeSparseHeader(&w.out, *h, e); err != nil {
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
		stream := layout.NewStream(table.tee(out), m)
		if err := data(layout.Tee(sums, stream)); err != nil {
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

// writeSparseHeader writes the header of GNU tar's sparse format 1.0. archive/tar drops the records
// of that format, so they get their names afterwards. They sort before all others.
func writeSparseHeader(w io.Writer, h tar.Header, e *Entry) error {
	const standIn, prefix = "GNU_sparse.", "GNU.sparse."
	records := map[string]string{"major": "1", "minor": "0", "name": h.Name, "realsize": strconv.FormatInt(e.Size, 10)}
	for key, value := range records {
		h.PAXRecords[standIn+key] = value
	}
	declareCharset(&h)
	h.Name = fmt.Sprint("GNUSparseFile.0/", e.Ino)
	var b bytes.Buffer
	if err := writeHeader(&b, &h); err != nil {
		return err
	}
	rest := b.Bytes()[blockSize:]
	for range records {
		digits, record, _ := bytes.Cut(rest, []byte{' '})
		n, err := strconv.Atoi(string(digits))
		if err != nil || !bytes.HasPrefix(record, []byte(standIn)) {
			return fmt.Errorf("archive/tar has written the records of %s in an unknown order", e.Path())
		}
		copy(record, prefix)
		rest = rest[n:]
	}
	_, err := w.Write(b.Bytes())
	return err
}
