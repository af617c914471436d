// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/pipeline"
	"scoutfs/format"
)

const (
	// readSize is the bytes in one read of the data device.
	readSize = 1 << 20
	// confirmReads is after how many reads a large file is checked for a change.
	confirmReads = 256
)

// Online is some data of a file that is online.
type Online struct {
	File       *File
	Ranges     container.Map
	AnyVersion bool // the file may have changed since it was examined

	getsSums bool // see [Table.getsSumsByRead]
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
	read := t.readerOf(o.File)
	if o.getsSums {
		read = func(ino format.Ino, version uint64, off int64, b []byte) (int, error) {
			return t.volume.ReadAndSum(ino, version, o.File.DataVersion, off, b)
		}
	}
	n, err := read(o.File.Ino, version, off, b)
	if err == nil && n < len(b) {
		err = unix.ESTALE
	}
	return b, err
}

// confirm fails with ESTALE unless all finished reads of a file have met the examined version. It
// reads beyond the end, so it needs no device.
func (t *Table) confirm(f *File) error {
	beyond := env.SumOf(f.Size, container.BlockSize-1) &^ (container.BlockSize - 1)
	_, err := t.volume.ReadUnchecked(f.Ino, f.DataVersion, beyond, make([]byte, 1))
	return err
}

// plannedRead is one read of an [OnlineReader].
//
// A read that names a version waits for all other reads of the file, and stops new ones meanwhile.
// So the reads of a large file name none, and a confirmation follows them.
type plannedRead struct {
	Online
	part          container.Range
	isUnconfirmed bool
	confirms      bool // the confirmation follows this read even if it succeeds
}

// planReads returns the reads of some files, in their order.
func planReads(list []Online) iter.Seq[plannedRead] {
	return func(yield func(plannedRead) bool) {
		for _, o := range list {
			read, count, left := plannedRead{Online: o}, 0, o.Ranges.Bytes()
			read.isUnconfirmed = !o.AnyVersion && !o.isOneRead()
			read.AnyVersion = o.AnyVersion || read.isUnconfirmed
			for read.part = range o.Ranges.Cut(readSize) {
				count++
				left -= read.part.End - read.part.Off
				read.confirms = left == 0 || count%confirmReads == 0
				if !yield(read) {
					return
				}
			}
		}
	}
}

func (o *Online) isOneRead() bool { return len(o.Ranges) <= 1 && o.Ranges.Bytes() <= readSize }

// OnlineReader reads files one after the other, with many reads of the device in flight, also
// across the ends of files. After an error it can only be closed.
type OnlineReader struct {
	table  *Table
	queue  *pipeline.Queue
	queued []plannedRead // the reads in the queue
	unread []Online

	upcoming plannedRead // the next read that is not in the queue, if hasMore is set
	hasMore  bool
	next     func() (plannedRead, bool)
	stop     func()
}

// NewOnlineReader returns a reader for the files of a list, which the caller must close. The table
// must not be one of [Together].
func (t *Table) NewOnlineReader(list ...Online) *OnlineReader {
	for i := range list {
		list[i].getsSums = t.getsSumsByRead(list[i].File)
	}
	r := &OnlineReader{table: t, queue: t.destinations.DeviceStreams().NewQueue(), unread: list}
	r.next, r.stop = iter.Pull(planReads(list))
	r.upcoming, r.hasMore = r.next()
	return r
}

// Close waits for the reads in flight.
func (r *OnlineReader) Close() {
	r.stop()
	r.queue.Close()
}

// nextPart returns the bytes of the next read, which are valid until the next call. The bytes of a
// file are those of its version only if its last part has no error.
func (r *OnlineReader) nextPart(ctx context.Context) ([]byte, error) {
	for ; r.hasMore; r.upcoming, r.hasMore = r.next() {
		read := r.upcoming
		step := r.queue.Add(ctx, int(read.part.End-read.part.Off))
		if step == nil {
			break
		}
		r.queued = append(r.queued, read)
		step.Go(func() ([]byte, error) { return r.table.readAt(&read.Online, read.part.Off, step.Buffer) })
	}
	read := r.queued[0]
	r.queued = r.queued[1:]
	b, err := r.queue.Next()
	if read.isUnconfirmed && (read.confirms || err != nil) {
		err = cmp.Or(r.table.confirm(read.File), err) // a change explains any other failure
	}
	return b, err
}

// Read is [Table.ReadOnline] for f, which must be the next file of the list.
func (r *OnlineReader) Read(ctx context.Context, w io.WriterAt, f *File) error {
	if len(r.unread) == 0 || r.unread[0].File != f {
		return fmt.Errorf("inode %d is read out of turn: report this as a bug", f.Ino)
	}
	o := &r.unread[0]
	r.unread = r.unread[1:]
	return r.table.compareParts(ctx, w, o, func(container.Range) ([]byte, error) { return r.nextPart(ctx) })
}

// ReadOnline writes the ranges of an online file to w, past the page cache. It fails with ESTALE if
// the file is not as it was examined, unless anyVersion is set. It fails with ErrDiffers if the
// data lacks the checksum of a copy of its version. What w got is right only if the error is nil.
func (t *Table) ReadOnline(ctx context.Context, w io.WriterAt, f *File, m container.Map, anyVersion bool) error {
	o := Online{File: f, Ranges: m, AnyVersion: anyVersion, getsSums: t.getsSumsByRead(f)}
	if whole, ok := w.(container.Buffer); ok {
		return t.compareParts(ctx, w, &o, func(part container.Range) ([]byte, error) {
			return t.readAt(&o, part.Off, whole[part.Off:part.End])
		})
	}
	// A single read has nothing to overlap with, and a small file may be part of a batch.
	if o.isOneRead() || f.Size <= readSize {
		return t.compareParts(ctx, w, &o, func(part container.Range) ([]byte, error) {
			return t.readAt(&o, part.Off, make([]byte, part.End-part.Off))
		})
	}
	r := t.NewOnlineReader(o)
	defer r.Close()
	return r.Read(ctx, w, f)
}

// ReadRanges writes some ranges of an online file to w. Unlike [Table.ReadOnline], it compares them
// with no copy.
func (t *Table) ReadRanges(ctx context.Context, w io.WriterAt, f *File, m container.Map) error {
	r := t.NewOnlineReader(Online{File: f, Ranges: m})
	defer r.Close()
	for part := range m.Cut(readSize) {
		b, err := r.nextPart(ctx)
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
		if _, err := w.WriteAt(b, part.Off); err != nil {
			return err
		}
	}
	return nil
}
