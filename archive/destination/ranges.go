// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"io"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/pipeline"
	"scoutfs/archive/sealed"
)

// reading is what the requests of a [Fetcher] for one object have in common.
type reading struct {
	at       Place
	versions sync.Map
	// answered is closed when the first request has a response, or has failed. The others wait for
	// that, so they name its version, and an object that is cold or gone costs one request.
	answered chan struct{}
	err      error // the failure of the first request; valid when answered is closed
}

// rangeReader reads the wanted parts of an object with many requests at once. It lies above
// compression and encryption, so each range is also decoded on its own goroutine.
type rangeReader struct {
	ctx          context.Context
	cancel       context.CancelFunc
	store        Store
	object       *reading
	queue        *pipeline.Queue
	pendingReads *pendingReads // nil unless the reader shares its ranges
	urgent       *urgency
	arrived      *atomic.Pointer[time.Time] // that of the destination
	isUrgent     bool

	wanted    map[Place]container.Map // that of the fetcher, which may add to it
	size      int64                   // the bytes in a range
	pos       int64                   // the offset of the next byte that is returned
	requested int64                   // the end of the last range
	end       int64                   // the end of what is read, which the fetcher may move

	mine    []*pendingRead // the ranges in the queue
	current *pendingRead   // the range that has data
	data    []byte         // the bytes that were not returned yet
	err     error          // follows data
}

// openRanges returns a reader for a part of an object in a store with [objects.Traits.HasRanges].
func (f *Fetcher) openRanges(ctx context.Context, s Store, at Place, part container.Range) *rangeReader {
	if f.object == nil || f.object.at != at {
		f.object = &reading{at: at}
	}
	kind := downloads
	if f.IsUrgent {
		kind = urgentDownloads
	}
	s.given.IsUrgent = f.IsUrgent
	s.given.Versions = &f.object.versions
	d := f.set.Get(at.Destination)
	r := &rangeReader{
		store: s, object: f.object, queue: f.set.streamsFor(at.Destination, kind).NewQueue(),
		urgent: &d.urgent, arrived: &d.arrived, isUrgent: f.IsUrgent, wanted: f.wanted,
		size: cmp.Or(f.set.env.PieceSize, container.DefaultPieceSize), pos: part.Off, requested: part.Off,
		end: part.End,
	}
	if f.SharesRanges {
		r.pendingReads = &d.pendingReads
	}
	if f.Haste != nil { // further waits may follow before the reader turns to its other copy
		r.queue.Patience = objects.HasteTime
	}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// nextWanted returns the first wanted bytes that were not requested, as far as one range can reach.
func (r *rangeReader) nextWanted() (part container.Range, ok bool) {
	list := r.wanted[r.object.at]
	list = list[sort.Search(len(list), func(i int) bool { return list[i].End > r.requested }):]
	if len(list) == 0 {
		return part, false
	}
	part = container.Range{Off: max(list[0].Off, r.requested), End: list[0].End}
	for _, next := range list[1:] {
		mayShareFrame := r.store.Form().Compress && next.Off-part.End < r.size
		if !mayShareFrame || next.Off >= r.end || part.End-part.Off >= 2*r.size {
			break
		}
		part.End = next.End
	}
	part.End = min(part.End, r.end)
	return part, part.Off < part.End
}

// nextRange returns the range that follows the last one.
func (r *rangeReader) nextRange() (part container.Range, ok bool) {
	part, ok = r.nextWanted()
	end := env.SumOf(part.Off, r.size)
	if r.store.Form() != (sealed.Form{}) { // two ranges must not need the same frame
		end -= end % r.size
	}
	if part.End-end >= r.size/4 { // a smaller rest is not worth a request
		part.End = end
	}
	return part, ok
}

// request starts as many ranges as the queue takes.
func (r *rangeReader) request() {
	for {
		part, ok := r.nextRange()
		if !ok {
			return
		}
		step := r.queue.Add(r.ctx, int(part.End-part.Off))
		if step == nil {
			return
		}
		own := r.pendingReads.add(r.object.at.Object, part, step, r.isUrgent)
		r.mine = append(r.mine, own)
		r.requested = part.End
		isFirst := r.object.answered == nil && len(own.lenders) == 0
		if isFirst {
			r.object.answered = make(chan struct{})
		}
		answered := r.object.answered
		step.Go(func() ([]byte, error) {
			if r.isUrgent {
				defer r.urgent.begin()()
			}
			s := r.store
			s.given.Yields = func() bool { return !own.isUrgent.Load() && r.urgent.needsLink() }
			n, err := own.fill(r.ctx, func(b []byte, off int64) (int, error) {
				return r.fetch(s, b, off, isFirst, answered)
			})
			return step.Buffer[:n], err
		})
	}
}

// fetch fills b with one request, or with one for each segment. answered is that of the object, and
// nil if no request has been the first yet.
func (r *rangeReader) fetch(s Store, b []byte, off int64, isFirst bool, answered chan struct{}) (n int, err error) {
	if !isFirst && answered != nil {
		<-answered
		if r.object.err != nil {
			return 0, r.object.err
		}
	}
	body, done, err := s.openAt(r.ctx, r.object.at, off, int64(len(b)))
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
		r.arrived.Store(new(time.Now()))
		return n, nil
	}
	return n, err
}

// advance makes the next range the present one, if that is used up. A gap counts as the end, so a
// caller that reads too far never gets the bytes of another offset.
func (r *rangeReader) advance() error {
	for len(r.data) == 0 {
		if r.err != nil {
			return r.err
		}
		r.dropCurrent()
		r.request()
		if len(r.mine) == 0 || r.mine[0].Off != r.pos {
			return io.EOF
		}
		r.takeNext()
	}
	return nil
}

func (r *rangeReader) dropCurrent() {
	r.pendingReads.remove(r.current)
	r.current = nil
	r.data = nil
	r.err = nil
}

func (r *rangeReader) takeNext() {
	r.current = r.mine[0]
	r.mine = r.mine[1:]
	r.data, r.err = r.queue.Next()
}

// hasLeftOut reports whether the requested ranges lack some bytes of a part that lies ahead.
func (r *rangeReader) hasLeftOut(part container.Range) bool {
	next := part.Off
	if r.current != nil && r.current.Off <= next {
		next = max(next, r.current.End)
	}
	for _, f := range r.mine {
		if f.Off <= next {
			next = max(next, f.End)
		}
	}
	return next < min(part.End, r.requested)
}

// skipTowards drops the ranges that end before a wanted offset, which must not have been left out.
// It returns the offset of the next byte, from which on no gap precedes the wanted one.
func (r *rangeReader) skipTowards(off int64) int64 {
	if r.current != nil && r.current.End > off {
		return r.pos
	}
	r.dropCurrent()
	for len(r.mine) > 0 && r.mine[0].End <= off {
		r.takeNext()
		r.dropCurrent()
	}
	if len(r.mine) > 0 {
		r.pos = r.mine[0].Off
	} else {
		r.pos = off
		r.requested = off
	}
	return r.pos
}

// Read implements [io.Reader]. The failure of a range comes after all bytes that precede it.
func (r *rangeReader) Read(b []byte) (int, error) {
	if err := r.advance(); err != nil {
		return 0, err
	}
	n := copy(b, r.data)
	r.data = r.data[n:]
	r.pos += int64(n)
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
	r.pos += n
	return b
}

func (r *rangeReader) close() {
	r.cancel()
	r.pendingReads.remove(append(r.mine, r.current)...)
	r.queue.Close()
	if r.object.err != nil { // the cause may be the end of this reader
		r.object.answered = nil
		r.object.err = nil
	}
}
