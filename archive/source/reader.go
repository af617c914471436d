// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package source

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"sort"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
)

const (
	// maxGap is how many bytes between two members are read and dropped, rather than starting
	// another request.
	maxGap    = 64 << 10
	pieceSize = 1 << 20
)

// Reader reads origins of one source. Those that were announced and follow each other in an object
// share a request. One goroutine uses a reader, and must close it after an error.
type Reader struct {
	Source Source

	wanted map[string]container.Map // the announced ranges, keyed by locator

	object      string // the locator of the open request, or empty
	body        Body
	stamp       string // the stamp of the object at the start of the request
	pos, end    int64
	ahead       []byte // the bytes from pos on that were fetched
	isConfirmed bool   // the object still had its stamp after these
	buf, piece  []byte
}

// Announce says that an origin will be read.
func (r *Reader) Announce(c *container.Copy) {
	if r.wanted == nil {
		r.wanted = make(map[string]container.Map)
	}
	if m := r.wanted[c.Object]; !c.IsSparse() && (m == nil || m[len(m)-1].Off <= c.Offset) {
		r.wanted[c.Object] = m.Add(container.Range{Off: c.Offset, End: c.Offset + c.Size}, maxGap)
	}
}

// Close ends the request that is open. The reader can still be used.
func (r *Reader) Close() {
	if r.object != "" {
		r.body.Close()
		r.object = ""
	}
}

// CheckStamp fails if an object has changed since the import. If the origin has a checksum, that
// decides instead.
func CheckStamp(c *container.Copy, stamp string) error {
	if LacksSum(c) && c.SHA256 == "" && !Fits(stamp, Locate(c.Object).Stamp) {
		return ErrChanged
	}
	return nil
}

// Read writes the contents of an origin to w, and returns the ranges that it has written. What w
// got is right only if the error is nil. The origin then has its checksum.
func (r *Reader) Read(
	ctx context.Context, w io.WriterAt, c *container.Copy, sum *container.Hasher,
) (container.Map, error) {
	ranges, err := r.ranges(ctx, c, pieceSize)
	if err != nil {
		return nil, err
	}
	digest := sha256.New()
	digested := container.NewStream(digest, container.Whole(c.Size))
	if c.SHA256 != "" {
		w = container.Tee(digested, w)
	}
	if err := r.copyRanges(ctx, container.Tee(sum, w), c, ranges); err != nil {
		return nil, err
	}
	if err := r.confirm(c); err != nil {
		return nil, err
	}
	if c.SHA256 != "" && (digested.Fill(c.Size) != nil || hex.EncodeToString(digest.Sum(nil)) != c.SHA256) {
		return nil, fmt.Errorf("it does not have the SHA-256 of the list: %w", unix.EIO)
	}
	if got := container.Sum(sum.Finish()); LacksSum(c) {
		c.Sum = got
	} else if got != c.Sum {
		return nil, ErrChanged
	}
	return wholeBlocks(ranges, c.Size), nil
}

// confirm fails if the object has changed while it was read.
func (r *Reader) confirm(c *container.Copy) error {
	if r.object != c.Object || r.isConfirmed {
		return nil
	}
	stamp, err := r.body.Stamp()
	if err != nil {
		return err
	}
	r.isConfirmed = stamp == r.stamp
	return CheckStamp(c, stamp)
}

// Layout returns the ranges that [Reader.Read] will write for a sparse origin.
func (r *Reader) Layout(ctx context.Context, c *container.Copy) (container.Map, error) {
	defer r.Close()
	ranges, err := r.ranges(ctx, c, TarBlock)
	return wholeBlocks(ranges, c.Size), err
}

func wholeBlocks(ranges container.Map, size int64) container.Map {
	const mask = container.BlockSize - 1
	m := container.Map{}
	for _, r := range ranges {
		m = m.Add(container.Range{Off: r.Off &^ mask, End: r.End + min(-r.End&mask, size-r.End)}, 0)
	}
	return m
}

// ranges returns the parts of the file that have data. Except for a [SparseFile], their bytes are
// then the next ones of the request.
func (r *Reader) ranges(ctx context.Context, c *container.Copy, readahead int64) (container.Map, error) {
	l := Locate(c.Object)
	if tree, ok := r.Source.(Tree); ok && l.Form == SparseFile {
		m, stamp, err := tree.Ranges(ctx, l.Key)
		if err != nil {
			return nil, err
		}
		m, _ = m.Split(container.Whole(c.Size))
		return m, CheckStamp(c, stamp)
	}
	if l.Form != SparseMember {
		return container.Whole(c.Size), r.seek(ctx, c, c.Offset, c.Offset+c.Size)
	}
	if err := r.seek(ctx, c, c.Offset, c.Offset+c.Stored); err != nil {
		return nil, err
	}
	m, err := ReadTarHeaders(container.ReaderFunc(func(b []byte) (int, error) { return r.next(b, readahead) }))
	if err == tar.ErrHeader || err == io.EOF || err == nil && (m.Ranges == nil || m.Size != c.Size) {
		err = ErrChanged
	}
	if err != nil {
		return nil, err
	}
	return m.Ranges, nil
}

// copyRanges writes whole blocks, although the holes of a source may be smaller.
func (r *Reader) copyRanges(ctx context.Context, w io.WriterAt, c *container.Copy, ranges container.Map) error {
	isInPlace := Locate(c.Object).Form == SparseFile
	for _, blocks := range wholeBlocks(ranges, c.Size) {
		for off := blocks.Off; off < blocks.End; off += int64(len(r.piece)) {
			end := off + min(blocks.End-off, pieceSize)
			r.piece = append(r.piece[:0], make([]byte, end-off)...)
			for ranges[0].End <= off {
				ranges = ranges[1:]
			}
			parts, _ := container.Map{{Off: off, End: end}}.Split(ranges)
			for _, part := range parts {
				if isInPlace {
					if err := r.seek(ctx, c, part.Off, blocks.End); err != nil {
						return err
					}
				}
				if err := r.fill(r.piece[part.Off-off : part.End-off]); err != nil {
					return err
				}
			}
			if _, err := w.WriteAt(r.piece, off); err != nil {
				return err
			}
		}
	}
	return nil
}

// seek makes the next bytes those from off to end of the object of an origin.
func (r *Reader) seek(ctx context.Context, c *container.Copy, off, end int64) (err error) {
	if r.object != c.Object || off < r.pos || off > r.pos+maxGap || end > r.end {
		r.Close()
		m := r.wanted[c.Object]
		if i := sort.Search(len(m), func(i int) bool { return m[i].End >= end }); i < len(m) && m[i].Off <= off {
			end = m[i].End
		}
		if r.body, r.stamp, err = r.Source.Open(ctx, Locate(c.Object).Key, off, end-off); err != nil {
			return err
		}
		r.object = c.Object
		r.pos = off
		r.end = end
		r.ahead = nil
	}
	if err := CheckStamp(c, r.stamp); err != nil {
		return err
	}
	return r.fill(make([]byte, off-r.pos))
}

func (r *Reader) fill(b []byte) error {
	_, err := io.ReadFull(container.ReaderFunc(func(b []byte) (int, error) { return r.next(b, pieceSize) }), b)
	return err
}

// next reads ahead, so that one look at the stamp confirms many small members.
func (r *Reader) next(b []byte, readahead int64) (int, error) {
	if len(r.ahead) == 0 {
		size := int(min(r.end-r.pos, readahead))
		r.buf = slices.Grow(r.buf[:0], size)
		r.isConfirmed = false
		n, err := io.ReadFull(r.body, r.buf[:size])
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			return 0, err
		}
		if n == 0 {
			return 0, ErrChanged
		}
		r.ahead = r.buf[:n]
	}
	n := copy(b, r.ahead)
	r.ahead = r.ahead[n:]
	r.pos += int64(n)
	return n, nil
}
