// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sort"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
)

const (
	// maxSegmented is how many bytes of data a file can have, since its table of pieces is kept in
	// memory.
	maxSegmented = 500 << 40
	tarBlock     = 512

	// segmentNote and a number is an xattr of a draft. It has the checksum of that segment, and is
	// committed before the segment can appear, so all writers store the same bytes or none.
	segmentNote = "scoutfs.hide.archive.segment."
	isReadBack  = " ok" // follows the checksum
)

// errRestart says that a segmented copy cannot be continued, although its file has not changed.
var errRestart = fmt.Errorf("the segments of its earlier attempt are of no use: %w", unix.EAGAIN)

// storedBytes returns the size of the member of an item.
func (it *item) storedBytes() int64 {
	if it.isSparse {
		return int64(len(it.layout.Encode(it.Size))) + it.layout.Bytes()
	}
	return it.Size
}

// chooseSegments decides whether the data of an item is cut.
func (r *round) chooseSegments(it *item) error {
	size, data := r.dir.Policy().SegmentSize.Bytes, it.weight()-MemberBytes
	if data <= size {
		return nil
	}
	if data > maxSegmented {
		return fmt.Errorf("it has more than %d TiB of data: %w", maxSegmented>>40, unix.EFBIG)
	}
	it.segmentSize = size
	return nil
}

// writeSegmented is [round.writeObject] for an item with a draft.
func (r *round) writeSegmented(ctx context.Context, s destination.Store, l *objectTree, at destination.Place, it *item,
	d *draft) error {
	c := &cutter{round: r, store: s, draft: d, item: it, total: (it.storedBytes() + tarBlock - 1) &^ (tarBlock - 1),
		sum: xxhash.New()}
	// A file that does not rest would change between two reads.
	c.isParallel = it.input == nil && !s.Traits().IsSerial &&
		(!it.anyVersion || r.env.Since(it.Touched()) > retryFile)
	c.ctx, c.cancel = context.WithCancel(ctx)
	defer c.cancel()
	c.mapMember()
	var head bytes.Buffer
	w := l.newWriter(&head, at)
	w.SetSegments(c)
	from := r.destinations.NewFetcher()
	defer from.Close()
	var err error
	it.copy, err = r.add(c.ctx, w, from, it)
	from.Close()
	if err != nil {
		c.fail(fileError{err})
	}
	if err = c.wait(); err == nil {
		err = c.putHead(w, &head, at.Object)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	own, isOwn := errors.AsType[fileError](err)
	if isOwn {
		it.err, err = own.error, errLeftOut
	}
	// Segments that fill a destination must not keep smaller files out.
	if it.err == unix.ESTALE || it.err == errRestart || it.err == inode.ErrDiffers ||
		env.Is(err, unix.ENOSPC, unix.EDQUOT, unix.EFBIG, container.ErrDamaged) {
		r.abandon(ctx, s, d, at.Object)
	}
	return err
}

// fileError is a failure that is not that of the destination.
type fileError struct{ error }

// cutter takes the bytes of a member, and stores the segments that the destination lacks.
//
// The checksums of a copy need all bytes in their order. So for an online file the cutter only
// takes the checksum of each segment, and another goroutine reads the segment again and stores it.
// Data that cannot be read twice is stored as it comes.
type cutter struct {
	*round
	store      destination.Store
	draft      *draft
	item       *item
	total      int64 // bytes, with the padding
	isParallel bool

	encodedMap []byte
	ranges     container.Map // the ranges of the file that are stored
	starts     []int64       // the offset of each range in the tar member, and then the end of the data

	pos int64
	sum *xxhash.Digest // the checksum of the present segment
	put *segmentPut    // the upload of the present segment, unless isParallel

	ctx      context.Context
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	failure  atomic.Pointer[error]
	verified atomic.Int64 // the number of verified segments
}

func (c *cutter) mapMember() {
	if c.ranges = container.Whole(c.item.Size); c.item.isSparse {
		c.ranges, c.encodedMap = c.item.layout, c.item.layout.Encode(c.item.Size)
	}
	c.starts = []int64{int64(len(c.encodedMap))}
	for i, r := range c.ranges {
		c.starts = append(c.starts, c.starts[i]+r.End-r.Off)
	}
}

// fail keeps the first error. After a failure of the destination, the segments that are on their
// way may still arrive.
func (c *cutter) fail(err error) {
	if _, isOwn := err.(fileError); err != nil && c.failure.CompareAndSwap(nil, &err) && isOwn {
		c.cancel()
	}
}

func (c *cutter) err() error {
	if err := c.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (c *cutter) wait() error {
	if c.put != nil {
		c.put.drop(c.err())
	}
	c.wg.Wait()
	return c.err()
}

// span returns the bytes of the member that segment i has.
func (c *cutter) span(i int64) container.Range {
	size := c.draft.set.Size()
	return container.Range{Off: i * size, End: min(i*size+size, c.total)}
}

// Write implements [io.Writer].
func (c *cutter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0 && c.err() == nil; {
		if c.pos == c.total {
			return 0, unix.ESTALE
		}
		i := c.pos / c.draft.set.Size()
		part := rest[:min(int64(len(rest)), c.span(i).End-c.pos)]
		c.fail(c.take(i, part))
		rest = rest[len(part):]
	}
	return len(b), c.err()
}

// take takes the next bytes, which belong to segment i.
func (c *cutter) take(i int64, b []byte) (err error) {
	if !c.isParallel && c.put == nil {
		if c.put, err = c.beginPut(i); err != nil {
			return err
		}
	}
	if c.put != nil {
		if _, err := c.put.Write(b); err != nil {
			return err
		}
	}
	_, _ = c.sum.Write(b) // it cannot fail
	if c.pos += int64(len(b)); c.pos < c.span(i).End {
		return nil
	}
	sum := c.sum.Sum64()
	c.sum.Reset()
	if put := c.put; put != nil {
		c.put = nil
		return put.finish(sum)
	}
	release := c.segments.Acquire()
	c.wg.Go(func() {
		defer release()
		if c.err() == nil {
			c.fail(c.putOnline(i, sum))
		}
	})
	return nil
}

// putOnline stores a segment from the file itself.
func (c *cutter) putOnline(i int64, sum uint64) error {
	put, err := c.beginPut(i)
	if err != nil {
		return err
	}
	if put.end != nil {
		again := xxhash.New()
		if err = c.readMember(io.MultiWriter(again, put), c.span(i)); err == nil && again.Sum64() != sum {
			err = fileError{fmt.Errorf("two reads of its data differ: check the data device: %w", unix.EIO)}
		}
		if err != nil {
			put.drop(err)
			return err
		}
	}
	return put.finish(sum)
}

// readMember writes a part of the member of an online file.
func (c *cutter) readMember(w io.Writer, part container.Range) error {
	dataStart, dataEnd := c.starts[0], c.starts[len(c.ranges)]
	if _, err := w.Write(c.encodedMap[min(part.Off, dataStart):min(part.End, dataStart)]); err != nil {
		return err
	}
	wanted := c.rangesOf(part)
	skip := int64(0)
	if len(wanted) > 0 { // a read starts at a block
		skip = wanted[0].Off % container.BlockSize
		wanted[0].Off -= skip
	}
	var storeErr error
	err := c.inodes.ReadRanges(c.ctx, container.WriterFunc(func(b []byte, _ int64) error {
		_, storeErr = w.Write(b[skip:])
		skip = 0
		return storeErr
	}), c.item.File, wanted)
	if err != nil {
		return env.First(storeErr, fileError{err})
	}
	_, err = w.Write(make([]byte, max(part.End-max(part.Off, dataEnd), 0)))
	return err
}

// rangesOf returns the ranges of the file that a part of the member has.
func (c *cutter) rangesOf(part container.Range) (m container.Map) {
	i := sort.Search(len(c.ranges), func(i int) bool { return c.starts[i+1] > part.Off })
	for ; i < len(c.ranges) && c.starts[i] < part.End; i++ {
		shift := c.ranges[i].Off - c.starts[i]
		m = append(m, container.Range{Off: max(part.Off, c.starts[i]) + shift,
			End: min(part.End, c.starts[i+1]) + shift})
	}
	return m
}

// segmentPut is a segment on its way into the destination.
type segmentPut struct {
	*cutter
	out       io.Writer
	key, note string
	nr, size  int64
	end       func(error) error // nil if the destination has the segment
}

// Write implements [io.Writer]. A store may say early that another writer was faster.
func (p *segmentPut) Write(b []byte) (int, error) {
	_, err := p.out.Write(b)
	return len(b), env.Ignore(err, unix.EEXIST)
}

func (c *cutter) beginPut(i int64) (*segmentPut, error) {
	p := &segmentPut{cutter: c, out: io.Discard, key: c.draft.set.Key(i), size: c.span(i).End - c.span(i).Off,
		nr: i, note: segmentNote + strconv.FormatInt(i, 10)}
	info, err := c.store.Stat(c.ctx, p.key)
	switch {
	case errors.Is(err, unix.ENOENT):
		p.out, p.end = c.create(c.ctx, c.store, p.key, p.size)
	case err != nil:
		return nil, err
	case info.Size != p.size && info.Size != destination.UnknownSize:
		return nil, fileError{errRestart}
	}
	return p, nil
}

func (p *segmentPut) drop(why error) {
	if p.end != nil {
		_ = p.end(why)
	}
}

// finish stores a segment that has all its bytes, and reads it back unless an earlier attempt has.
func (p *segmentPut) finish(sum uint64) error {
	v, text := p.env.Volume, fmt.Sprintf("%016x", sum)
	isDone, err := p.claim(text)
	if err != nil {
		p.drop(err)
		return err
	}
	if p.end != nil {
		// Another writer may have been faster.
		if isDone, err = false, env.Ignore(p.end(nil), unix.EEXIST); err != nil {
			return err
		}
	}
	if isDone || p.store.Traits().TrustsUploads {
		p.verified.Add(1)
		return nil
	}
	if err := p.compare(sum); errors.Is(err, objects.ErrCold) {
		return nil
	} else if err != nil {
		return fmt.Errorf("read back %s from %v: %w", p.key, p.store, err)
	}
	p.verified.Add(1)
	return p.explain(v.SetHidden(p.draft.ino, p.note, text+isReadBack, 0))
}

// claim binds a segment to its checksum, and reports whether the segment was read back.
func (p *segmentPut) claim(sum string) (isDone bool, _ error) {
	v := p.env.Volume
	if p.end != nil {
		err := env.Ignore(v.SetHidden(p.draft.ino, p.note, sum, unix.XATTR_CREATE), unix.EEXIST)
		if err == nil {
			err = v.Commit()
		}
		if err != nil {
			return false, p.explain(err)
		}
	}
	note, err := v.GetXattr(p.draft.ino, p.note)
	if isDone = string(note) == sum+isReadBack; err == nil && !isDone && string(note) != sum {
		return false, fileError{errRestart}
	}
	return isDone, p.explain(err)
}

// explain converts the error of a call for the draft.
func (c *cutter) explain(err error) error {
	if env.IsGone(err) || errors.Is(err, unix.ENODATA) {
		return fileError{errRestart}
	}
	if err != nil {
		return fileError{fmt.Errorf("write to %s: %w", c.dir.Path(draftsDir, c.draft.name()), err)}
	}
	return nil
}

func (p *segmentPut) compare(want uint64) error {
	sum, err := p.destinations.SumOfSegment(p.ctx, p.store, p.to, p.draft.set, p.nr, p.size)
	if err == nil && sum != want {
		return container.ErrDamaged
	}
	return err
}

// putHead completes the copy, when the destination has all segments.
func (c *cutter) putHead(w *container.Writer, head *bytes.Buffer, id string) error {
	if err := w.Close(); err != nil {
		return fileError{err}
	}
	if _, err := c.env.Volume.Lookup(c.draft.dir, c.draft.name()); err != nil {
		return c.explain(err)
	}
	if c.store.Traits().WarmIndexes {
		if err := c.store.PutIndex(c.ctx, id, w.Size(), head.Bytes()); err != nil {
			return err
		}
	}
	out, end := c.store.Create(c.ctx, destination.ObjectKey(id), w.Size())
	_, err := out.Write(head.Bytes())
	c.item.isReadBack = c.verified.Load() == c.draft.set.Count(c.total)
	return end(err)
}
