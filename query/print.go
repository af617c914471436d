// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"context"
	"io"
	"os"

	"scoutfs/btree/view/paths"
)

// Printer appends what is printed of a file. It belongs to one goroutine.
type Printer func(b []byte, f *File) []byte

// Print runs a query, and writes what the printers make of its files. Each write has the output of
// whole files.
func Print(ctx context.Context, q *Query, w Want, out io.Writer, newPrinter func() Printer) error {
	return printWithin(ctx, q, w, out, newPrinter, 2<<20)
}

// printWithin is Print with so many bytes of output in the memory of each goroutine. Very long
// paths or very many links can make the output of one piece of a scan larger than all memory.
func printWithin(ctx context.Context, q *Query, w Want, out io.Writer, newPrinter func() Printer, memory int) error {
	ctx, closeFiles := context.WithCancel(ctx)
	defer closeFiles()
	return Run(ctx, q, w, func(t *printed, f *File) error {
		if t.print == nil {
			t.print = newPrinter()
		}
		if len(t.bytes) > memory {
			if err := t.spill(ctx, &q.Spill); err != nil {
				return err
			}
		}
		t.bytes = t.print(t.bytes, f)
		return nil
	}, func(t *printed) error { return t.writeTo(out) })
}

// printed is the output of a part of a run.
type printed struct {
	print  Printer
	bytes  []byte
	file   *os.File // has what comes before bytes
	chunks []int    // the lengths of the writes to file
	size   int64    // the sum of chunks
}

// Reset empties the part.
func (t *printed) Reset() { t.bytes, t.chunks, t.size = t.bytes[:0], t.chunks[:0], 0 }

func (t *printed) spill(ctx context.Context, o *paths.Options) error {
	if t.file == nil {
		file, err := o.TempFile()
		if err != nil {
			return err
		}
		t.file = file
		context.AfterFunc(ctx, func() { file.Close() })
	}
	if _, err := t.file.WriteAt(t.bytes, t.size); err != nil {
		return paths.TempError(err)
	}
	t.bytes, t.chunks, t.size = t.bytes[:0], append(t.chunks, len(t.bytes)), t.size+int64(len(t.bytes))
	return nil
}

func (t *printed) writeTo(out io.Writer) error {
	var off int64
	for _, n := range t.chunks {
		chunk := make([]byte, n)
		if _, err := t.file.ReadAt(chunk, off); err != nil {
			return paths.TempError(err)
		}
		if _, err := out.Write(chunk); err != nil {
			return err
		}
		off += int64(n)
	}
	if len(t.bytes) == 0 {
		return nil
	}
	_, err := out.Write(t.bytes)
	return err
}
