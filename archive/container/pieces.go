// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"io"

	"github.com/cespare/xxhash/v2"
)

// Span is some bytes of an object, with their checksum.
type Span struct {
	Offset int64 `json:"offset"`
	Size   int64 `json:"size"`
	Sum    Sum   `json:"xxh64"`
}

// SetPieceSize replaces the default of 4 MiB by another multiple of 4 KiB. A file with more data
// gets a checksum for each piece.
func (w *Writer) SetPieceSize(n int64) { w.pieceSize = n }

// pieceTable collects the checksums of a member's pieces. It is zero for a single piece.
type pieceTable struct {
	builder *PiecesBuilder
	size    int64 // is known without the data
}

func (w *Writer) newPieceTable(encodedMap []byte, data int64) pieceTable {
	if data <= w.pieceSize {
		return pieceTable{}
	}
	return pieceTable{NewPiecesBuilder(w.pieceSize, encodedMap), PiecesSize(w.pieceSize, data)}
}

func (t pieceTable) tee(out io.Writer) io.Writer {
	if t.builder == nil {
		return out
	}
	return io.MultiWriter(t.builder, out)
}

// writePieces writes the tables as one member, and completes their copies. It comes after all
// files, since GNU tar sets the times of a directory as soon as a member lies outside of it.
func (w *Writer) writePieces() error {
	h := &tar.Header{Name: Dir + "/" + w.id + ".pieces", Mode: 0o600}
	for _, m := range w.files {
		h.Size += m.table.size
	}
	if h.Size == 0 {
		return nil
	}
	_, _, err := w.writeMember(h, func(out io.Writer) error {
		for _, m := range w.files {
			if m.table.builder == nil {
				continue
			}
			b := m.table.builder.Finish()
			m.copy.Pieces = Span{Offset: w.out.n, Size: m.table.size, Sum: Sum(xxhash.Sum64(b))}
			if _, err := out.Write(b); err != nil {
				return err
			}
			w.out.n += m.table.size - int64(len(b)) // this adds bytes only if the caller just wants the size
		}
		return nil
	})
	return err
}
