// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"io"

	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/pipeline"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/traits"
)

// reading is what the requests of a [Fetcher] for one object have in common.
type reading struct {
	at       Place
	versions traits.Versions
	// answered is closed when the first request has a response, or has failed. The others wait for
	// that, so they name its version, and an object that is cold or gone costs one request.
	answered chan struct{}
	err      error // the failure of the first request; valid when answered is closed
}

// rangeReader reads a part of an object with many requests at once. It lies above compression and
// encryption, so each range is also decoded on its own goroutine.
type rangeReader struct {
	ctx     context.Context
	cancel  context.CancelFunc
	store   Store
	object  *reading
	queue   *pipeline.Queue
	flights *flights // nil unless the reader shares its ranges

	size      int64 // the bytes in a range
	requested int64 // the end of the last range
	end       int64 // the end of what is wanted, which the fetcher may move

	mine    []*flight // the ranges in the queue
	current *flight   // the range that has data
	data    []byte    // the bytes that were not returned yet
	err     error     // follows data
}

// openRanges returns a reader for a part of an object in a store with [traits.Traits.HasRanges].
func (f *Fetcher) openRanges(ctx context.Context, s Store, at Place, part layout.Range) *rangeReader {
	if f.object == nil || f.object.at != at {
		f.object = &reading{at: at}
	}
	kind := downloads
	if f.IsUrgent {
		kind = urgentDownloads
	}
	r := &rangeReader{
		store: s, object: f.object, queue: f.set.streamsFor(at.Destination, kind).NewQueue(),
		size: cmp.Or(f.set.env.PieceSize, layout.DefaultPieceSize), requested: part.Off, end: part.End,
	}
	if f.SharesRanges {
		r.flights = &f.set.Get(at.Destination).flights
	}
	r.ctx, r.cancel = context.WithCancel(traits.WithVersions(ctx, &f.object.versions))
	return r
}

// nextRange returns the range that follows the last one.
func (r *rangeReader) nextRange() layout.Range {
	end := r.requested + r.size
	if r.store.Form() != (sealed.Form{}) { // two ranges must not need the same frame
		end -= end % r.size
	}
	if r.end-end < r.size/4 { // such a rest is not worth a request
		end = r.end
	}
	return layout.Range{Off: r.requested, End: end}
}

// request starts as many ranges as the queue takes.
func (r *rangeReader) request() {
	for r.requested < r.end {
		part := r.nextRange()
		step := r.queue.Add(r.ctx, int(part.End-part.Off))
		if step == nil {
			return
		}
		own := r.flights.add(r.object.at.Object, part, step)
		r.mine = append(r.mine, own)
		r.requested = part.End
		isFirst := r.object.answered == nil && len(own.lenders) == 0
		if isFirst {
			r.object.answered = make(chan struct{})
		}
		answered := r.object.answered
		step.Go(func() ([]byte, error) {
			n, err := own.fill(r.ctx, func(b []byte, off int64) (int, error) {
				return r.fetch(b, off, isFirst, answered)
			})
			return step.Buffer[:n], err
		})
	}
}

// fetch fills b with one request, or with one for each segment. answered is that of the object, and
// nil if no request has been the first yet.
func (r *rangeReader) fetch(b []byte, off int64, isFirst bool, answered chan struct{}) (n int, err error) {
	if !isFirst && answered != nil {
		<-answered
		if r.object.err != nil {
			return 0, r.object.err
		}
	}
	body, done, err := r.store.openAt(r.ctx, r.object.at, off, int64(len(b)))
	if err != nil {
		err = openError{err}
	} else {
		defer done()
		n, err = body.Read(b[:1]) // a segment is opened only now
	}
	if isFirst {
		if _, isOpen := err.(openError); isOpen {
			r.object.err = err
		}
		close(answered)
	}
	for n < len(b) && err == nil {
		var more int
		more, err = body.Read(b[n:])
		n += more
	}
	if n == len(b) {
		return n, nil
	}
	return n, err
}

// advance makes the next range the present one, if that is used up.
func (r *rangeReader) advance() error {
	for len(r.data) == 0 {
		if r.err != nil {
			return r.err
		}
		r.flights.remove(r.current)
		r.request()
		if r.queue.Len() == 0 {
			return io.EOF
		}
		r.current = r.mine[0]
		r.mine = r.mine[1:]
		r.data, r.err = r.queue.Next()
	}
	return nil
}

// Read implements [io.Reader]. The failure of a range comes after all bytes that precede it.
func (r *rangeReader) Read(b []byte) (int, error) {
	if err := r.advance(); err != nil {
		return 0, err
	}
	n := copy(b, r.data)
	r.data = r.data[n:]
	return n, nil
}

// view reads the next n bytes without copying them, if one range has them all. It otherwise returns
// nil. The bytes are valid until the next call.
func (r *rangeReader) view(n int64) []byte {
	if r.advance() != nil || int64(len(r.data)) < n {
		return nil
	}
	b := r.data[:n:n]
	r.data = r.data[n:]
	return b
}

func (r *rangeReader) close() {
	r.cancel()
	r.flights.remove(append(r.mine, r.current)...)
	r.queue.Close()
	if r.object.err != nil { // the cause may be the end of this reader
		r.object.answered = nil
		r.object.err = nil
	}
}
