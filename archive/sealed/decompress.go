// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/objects"
)

// frameID names a frame by its table, so that a cached frame is never older than that.
type frameID struct {
	table *table
	nr    int64
}

// frameReader reads a range of a compressed object. Its first and last frames also have the bytes
// of neighbours, so it looks for them in the cache, and leaves them there.
type frameReader struct {
	s         *Store
	key       string
	table     *table
	off, end  int64 // plain; of what is not in data yet
	cached    map[int64][]byte
	body      io.ReadCloser // has the other frames; nil if there are none
	*decoding               // nil without a body
	began     uint64

	data  []byte // the bytes that were not returned yet
	err   error  // follows data
	atEnd error  // follows the range
}

// decoding is what a reader needs to decode frames. An object that is read in ranges has a reader
// for each frame, so a store uses these again.
type decoding struct {
	decoder *zstd.Decoder
	in, out []byte
}

func (s *Store) newDecoding() (*decoding, error) {
	if d, ok := s.decodings.Get().(*decoding); ok {
		return d, nil
	}
	// Such a decoder starts no goroutine, so it need not be closed.
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxFrame))
	return &decoding{decoder: decoder}, err
}

func (s *Store) decompress(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	t, err := s.tableOf(ctx, key, opts)
	if err != nil {
		return nil, err
	}
	r := &frameReader{
		s: s, key: key, table: t, off: off, end: t.size, cached: make(map[int64][]byte), began: epoch.Load(),
		atEnd: io.EOF,
	}
	if n >= 0 && n <= t.size-off {
		r.end = off + n
	} else if t.cut != nil {
		r.atEnd = t.cut
	}
	if off >= r.end {
		return r, nil
	}
	isCached := func(nr int64) bool {
		b, ok := s.frames.get(frameID{t, nr}, opts.Epoch)
		if ok {
			r.cached[nr] = b
		}
		return ok
	}
	first, last := off/t.frameSize, (r.end-1)/t.frameSize
	if isCached(first) {
		first++
	}
	if first <= last && isCached(last) {
		last--
	}
	if first > last {
		return r, nil
	}
	if r.decoding, err = s.newDecoding(); err != nil {
		return nil, err
	}
	r.body, err = s.decrypt(ctx, key, t.starts[first], t.starts[last+1]-t.starts[first], opts)
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (r *frameReader) Read(b []byte) (int, error) {
	for len(r.data) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.next()
	}
	n := copy(b, r.data)
	r.data = r.data[n:]
	return n, nil
}

func (r *frameReader) next() (err error) {
	if r.off >= r.end {
		return r.atEnd
	}
	t := r.table
	nr := r.off / t.frameSize
	start := nr * t.frameSize
	end := min(start+t.frameSize, t.size)
	frame, ok := r.cached[nr]
	if !ok {
		if frame, err = r.decode(nr, int(end-start)); err != nil {
			return err
		}
		if r.off > start || r.end < end {
			r.s.frames.put(frameID{t, nr}, frame, cap(frame)+1<<10, r.began)
			r.out = nil
		}
	}
	end = min(end, r.end)
	r.data, r.off = frame[r.off-start:end-start], end
	return nil
}

// decode reads the next frame of the body, which has size plain bytes.
func (r *frameReader) decode(nr int64, size int) (_ []byte, err error) {
	n := int(r.table.starts[nr+1] - r.table.starts[nr])
	r.in = slices.Grow(r.in[:0], n)[:n]
	if err := r.s.readFull(r.key, r.body, r.in); err != nil {
		return nil, err
	}
	// The decoder is faster with some room after the frame.
	r.out, err = r.decoder.DecodeAll(r.in[labelSize:], slices.Grow(r.out[:0], size+64))
	if err != nil || len(r.out) != size {
		return nil, r.s.damaged(r.key, fmt.Sprintf("frame %d cannot be decompressed", nr))
	}
	return r.out, nil
}

func (r *frameReader) Close() error {
	if r.decoding == nil {
		return nil
	}
	r.s.decodings.Put(r.decoding)
	r.decoding = nil
	r.data = nil
	r.err = fs.ErrClosed
	return r.body.Close()
}
