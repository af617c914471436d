// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
)

const maxData = 1 << 59 // sizes of objects, and the times to write them, must not overflow

// errLeftOut says that a file failed after its start was written. An object has no wrong members,
// so it is written again.
var errLeftOut = errors.New("a file is left out")

// writeObject stores the items that have no error, and sets their copies.
func (r *round) writeObject(ctx context.Context, s destination.Store, l *objectTree, at destination.Place,
	items []*item) (err error) {
	size := int64(-1)
	if it := items[0]; len(items) == 1 && it.withData && it.Size > inode.SmallFile {
		if size, it.err = l.sizeOf(at, it); it.err != nil {
			return errLeftOut
		}
	}
	var hint int64
	if size < 0 { // a bucket then takes smaller parts
		hint = r.mostBytes(items)
	}
	out, end := r.create(ctx, s.WithSizeHint(hint), destination.ObjectKey(at.Object), size)
	defer func() { err = end(err) }()
	var storeErr error
	w := l.newWriter(env.WriterFunc(func(b []byte) (n int, _ error) {
		n, storeErr = out.Write(b)
		return n, storeErr
	}), at)
	if size >= 0 {
		w.AllowMixed()
	}
	from := r.destinations.NewFetcher()
	defer from.Close()
	for _, it := range items {
		if it.input != nil && it.withData {
			from.Announce(it.input)
		}
	}
	defer r.readLargeAhead(items)()
	var room []byte
	for rest := items; len(rest) > 0; {
		group, size := nextGroup(rest)
		rest = rest[len(group):]
		room = append(room[:0], make([]byte, size)...)
		r.readSmall(ctx, from, group, room)
		l.readAhead(group)
		for _, it := range group {
			if it.err != nil {
				continue
			}
			activity.Of(ctx).Reach(it.Path(), it.UID, r.to)
			it.copy, err = r.add(ctx, w, from, it)
			if it.data = nil; storeErr != nil || ctx.Err() != nil {
				return cmp.Or(ctx.Err(), storeErr)
			}
			if it.err = err; err != nil {
				return errLeftOut
			}
		}
		l.noticeMoves(group)
	}
	if !slices.ContainsFunc(items, func(it *item) bool { return it.err == nil }) {
		return errLeftOut
	}
	if !s.Traits().WarmIndexes {
		return w.Close()
	}
	// The index comes first, so that a restore never meets a cold object without it.
	var tail bytes.Buffer
	out = io.MultiWriter(out, &tail)
	if err := w.Close(); err != nil {
		return err
	}
	return s.PutIndex(ctx, at.Object, w.Size(), tail.Bytes())
}

// mostBytes returns a size that an object with some items does not exceed. Its index and the
// headers repeat the names and xattrs, in longer forms.
func (r *round) mostBytes(items []*item) int64 {
	const expansion = 16
	size := int64(expansion * r.memory)
	for _, it := range items {
		size = env.SumOf(size, it.weight())
	}
	return size + size/4
}

// readLargeAhead gives one reader to the online items that [round.readSmall] leaves out.
func (r *round) readLargeAhead(items []*item) (done func()) {
	var list []inode.Online
	large := slices.DeleteFunc(slices.Clone(items), func(it *item) bool {
		return !it.withData || isSmall(it) || it.input != nil
	})
	for _, it := range large {
		list = append(list, inode.Online{File: it.File, Ranges: it.layout, AnyVersion: it.anyVersion})
	}
	if len(list) == 0 {
		return func() {}
	}
	reader := r.inodes.NewOnlineReader(list...)
	for _, it := range large {
		it.online = reader
	}
	return func() {
		reader.Close()
		for _, it := range large {
			it.online = nil
		}
	}
}

func (l *objectTree) newWriter(out io.Writer, at destination.Place) *container.Writer {
	w := container.NewWriter(out, l.generation, at.Destination, at.Object)
	w.SetTree(l)
	if l.env.PieceSize > 0 {
		w.SetPieceSize(l.env.PieceSize)
	}
	return w
}

// sizeOf returns the size of an object with one file. A store must know it in advance if that is
// huge.
func (l *objectTree) sizeOf(at destination.Place, it *item) (int64, error) {
	if it.layout.Bytes() > maxData {
		return 0, unix.EFBIG
	}
	w := l.newWriter(io.Discard, at)
	w.AllowMixed()
	var c *container.Copy
	var err error
	if it.isSparse {
		c, err = w.AddSparse(&it.Entry, it.layout, nil)
	} else {
		c, err = w.Reserve(&it.Entry)
	}
	if err != nil {
		return 0, err
	}
	if it.wantsDigest() {
		c.SHA256 = inode.NewDigester(0).Finish() // all have the same length
	}
	err = w.Close()
	return w.Size(), err
}

// add adds an item to an object, and marks its copy if that is mixed.
func (r *round) add(ctx context.Context, w *container.Writer, from *destination.Fetcher,
	it *item) (*container.Copy, error) {
	c, err := addWithDigest(w, it, func(w io.WriterAt) error { return r.read(ctx, r.inodes, from, it, w) })
	if err != nil || c == nil {
		return c, err
	}
	if it.input == nil && it.IsUnchecked() && isCompared(r.inodes, it) {
		r.inodes.FillSums(ctx, it.File, false)
	}
	c.IsMixed, err = r.isMixed(it)
	return c, err
}

// addWithDigest adds an item, and computes its digest in the same pass.
func addWithDigest(w *container.Writer, it *item, read func(io.WriterAt) error) (*container.Copy, error) {
	if !it.wantsDigest() {
		return addMember(w, it, read)
	}
	d := inode.NewDigester(it.Size)
	c, err := addMember(w, it, func(w io.WriterAt) error { return read(container.Tee(d, w)) })
	if err == nil {
		c.SHA256 = d.Finish()
	}
	return c, err
}

func addMember(w *container.Writer, it *item, read func(io.WriterAt) error) (*container.Copy, error) {
	switch {
	case !it.withData:
		return w.Add(&it.Entry, nil)
	case it.isSparse:
		return w.AddSparse(&it.Entry, it.layout, read)
	}
	return w.Add(&it.Entry, func(w io.Writer) error {
		stream := container.NewStream(w, container.Whole(it.Size))
		if err := read(stream); err != nil {
			return err
		}
		return stream.Fill(it.Size)
	})
}

func isSmall(it *item) bool { return it.withData && it.Size <= inode.SmallFile }

// nextGroup returns the items that are read ahead together, and the bytes of the small ones.
func nextGroup(items []*item) (_ []*item, size int64) {
	n := 0
	for ; n < min(len(items), env.MaxTogether) && size <= inode.ReadAhead-inode.SmallFile; n++ {
		if isSmall(items[n]) {
			size += items[n].Room()
		}
	}
	return items[:n], size
}

// readSmall reads the small files of a group, so that one that fails or changes costs nothing.
// They share room, which has zeros.
func (r *round) readSmall(ctx context.Context, from *destination.Fetcher, group []*item, room []byte) {
	read := func(t *inode.Table, it *item, b []byte) {
		it.err = r.read(ctx, t, from, it, container.Buffer(b))
		if it.err == nil {
			it.data = b
		}
	}
	online := slices.DeleteFunc(slices.Clone(group), func(it *item) bool { return !isSmall(it) || it.input != nil })
	fileOf := func(it *item) *inode.File { return it.File }
	room = inode.FetchingData(r.inodes, online, room, fileOf, func(t *inode.Table, it *item, b []byte) {
		// A backup should not miss a log file because a line was added since it was examined.
		read(t, it, b)
		for try := 1; it.err == unix.ESTALE && r.purpose.reading().rereads && !it.isSparse && try < maxTries; try++ {
			if !t.Refresh(it.File) || !isSmall(it) {
				return
			}
			it.layout = container.Whole(it.Size)
			read(t, it, make([]byte, it.Size))
		}
	})
	busy := slices.DeleteFunc(online, func(it *item) bool { return it.err != unix.ESTALE || !it.isOverdue })
	inode.Together(r.inodes, busy, func(t *inode.Table, _ int, it *item) {
		if r.planBusy(ctx, t, it) == nil && isSmall(it) {
			read(t, it, make([]byte, it.Size))
		}
	})
	for _, it := range group {
		if isSmall(it) && it.input != nil {
			read(r.inodes, it, room[:it.Size])
			room = room[it.Size:]
		}
	}
}

// read writes the contents of an item. It fails unless they have the checksum of their version.
func (r *round) read(ctx context.Context, t *inode.Table, from *destination.Fetcher, it *item,
	w io.WriterAt) error {
	switch {
	case it.data != nil:
		for _, part := range it.layout {
			if _, err := w.WriteAt(it.data[part.Off:part.End], part.Off); err != nil {
				return err
			}
		}
		return nil
	case it.online != nil:
		return it.online.Read(ctx, w, it.File)
	case it.input == nil:
		return t.ReadOnline(ctx, w, it.File, it.layout, it.anyVersion)
	}
	from.IsHasty = it.input.Destination != r.to // another destination must not hold this one up
	_, err := t.Fetch(ctx, from, inode.Padded(w, it.Size), it.File, it.input)
	return err
}
