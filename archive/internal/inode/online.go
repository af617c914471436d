// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"context"
	"fmt"
	"io"
	"iter"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/pipeline"
	"scoutfs/format"
)

// readSize is the bytes in one read of the data device.
const readSize = 1 << 20

// Online is some data of a file that is online.
type Online struct {
	File       *File
	Ranges     layout.Map
	AnyVersion bool // the file may have changed since it was examined
}

// readerOf returns the call of the volume that reads a file.
func (t *Table) readerOf(f *File) func(ino format.Ino, version uint64, off int64, b []byte) (int, error) {
	if f.Differs() { // only the copies can settle whether the data or a read checksum is wrong
		return t.volume.ReadUnchecked
	}
	return t.volume.ReadOnline
}

// readAt fills b from an offset. It fails with ESTALE if the file has changed.
func (t *Table) readAt(o *Online, off int64, b []byte) ([]byte, error) {
	version := o.File.DataVersion
	if o.AnyVersion {
		version = 0
	}
	n, err := t.readerOf(o.File)(o.File.Ino, version, off, b)
	if err == nil && n < len(b) {
		err = unix.ESTALE
	}
	return b, err
}

// OnlineReader reads files one after the other, with many reads of the device in flight, also
// across the ends of files. After an error it can only be closed.
type OnlineReader struct {
	table  *Table
	queue  *pipeline.Queue
	unread []Online

	// file and part are the next read that is not in the queue. file is nil after the last one.
	file *Online
	part layout.Range
	next func() (*Online, layout.Range, bool)
	stop func()
}

// NewOnlineReader returns a reader for the files of a list, which the caller must close. The table
// must not be one of [Together].
func (t *Table) NewOnlineReader(list ...Online) *OnlineReader {
	r := &OnlineReader{table: t, queue: t.destinations.DeviceStreams().NewQueue(), unread: list}
	r.next, r.stop = iter.Pull2(func(yield func(*Online, layout.Range) bool) {
		for i := range list {
			for part := range list[i].Ranges.Cut(readSize) {
				if !yield(&list[i], part) {
					return
				}
			}
		}
	})
	r.file, r.part, _ = r.next()
	return r
}

// Close waits for the reads in flight.
func (r *OnlineReader) Close() {
	r.stop()
	r.queue.Close()
}

// nextPart returns the bytes of the next read, which are valid until the next call.
func (r *OnlineReader) nextPart(ctx context.Context) ([]byte, error) {
	for ; r.file != nil; r.file, r.part, _ = r.next() {
		file, part := r.file, r.part
		step := r.queue.Add(ctx, int(part.End-part.Off))
		if step == nil {
			break
		}
		step.Go(func() ([]byte, error) { return r.table.readAt(file, part.Off, step.Buffer) })
	}
	return r.queue.Next()
}

// Read is [Table.ReadOnline] for f, which must be the next file of the list.
func (r *OnlineReader) Read(ctx context.Context, w io.WriterAt, f *File) error {
	if len(r.unread) == 0 || r.unread[0].File != f {
		return fmt.Errorf("inode %d is read out of turn: report this as a bug", f.Ino)
	}
	o := &r.unread[0]
	r.unread = r.unread[1:]
	return r.table.compareParts(ctx, w, o, func(layout.Range) ([]byte, error) { return r.nextPart(ctx) })
}

// ReadOnline writes the ranges of an online file to w, past the page cache. It fails with ESTALE if
// the file is not as it was examined, unless anyVersion is set. It fails with ErrDiffers if the
// data lacks the checksum of a copy of its version.
func (t *Table) ReadOnline(ctx context.Context, w io.WriterAt, f *File, m layout.Map, anyVersion bool) error {
	o := Online{File: f, Ranges: m, AnyVersion: anyVersion}
	if whole, ok := w.(layout.Buffer); ok {
		return t.compareParts(ctx, w, &o, func(part layout.Range) ([]byte, error) {
			return t.readAt(&o, part.Off, whole[part.Off:part.End])
		})
	}
	if len(m) <= 1 && m.Bytes() <= readSize { // a single read has nothing to overlap with
		return t.compareParts(ctx, w, &o, func(part layout.Range) ([]byte, error) {
			return t.readAt(&o, part.Off, make([]byte, part.End-part.Off))
		})
	}
	r := t.NewOnlineReader(o)
	defer r.Close()
	return r.Read(ctx, w, f)
}

// ReadRanges writes some ranges of an online file to w. Unlike [Table.ReadOnline], it compares them
// with no copy.
func (t *Table) ReadRanges(ctx context.Context, w io.WriterAt, f *File, m layout.Map) error {
	r := t.NewOnlineReader(Online{File: f, Ranges: m})
	defer r.Close()
	for part := range m.Cut(readSize) {
		b, err := r.nextPart(ctx)
		if err := env.First(ctx.Err(), err); err != nil {
			return err
		}
		if _, err := w.WriteAt(b, part.Off); err != nil {
			return err
		}
	}
	return nil
}
