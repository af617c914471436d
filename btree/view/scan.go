// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"sync"

	"scoutfs/format"
)

const (
	pieceLeaves = 32       // the most leaves of each tree in one piece of a scan
	scanMemory  = 64 << 20 // the bytes for the leaves of all workers
	maxWorkers  = 16
)

// Options of [Scan]. The zero value reads all inodes of exactly the given view, or fails.
type Options struct {
	First, Last format.Ino // Last 0: no limit

	// Follow continues from the newest super block when the volume has reused a block. Each inode
	// is still read from one view, and at most once. Without it, the scan fails with [ErrStale].
	Follow bool
	// Lost is told of the inodes that damage hides, and the scan goes on without them unless it
	// returns an error. The ranges ascend and do not overlap. nil: the scan fails with the
	// [Damage].
	Lost func(first, last format.Ino, d *Damage) error
	// Progress is told how many inodes were read so far.
	Progress func(inodes uint64)
	Workers  int // default: two for each processor, so that one computes while the other waits
}

// Result says what a scan has read.
type Result struct {
	Inodes uint64
	View   *View // the last one; if it is the given view, all inodes are of the same moment
}

// Part collects what a caller wants from one piece of a scan: some thousand inodes.
type Part[T any] interface {
	*T
	// Reset empties the part. It is called before each piece, and may keep memory for reuse.
	Reset()
}

// Scan reads inodes in parallel. It cuts them into pieces, and calls each for the inodes of a piece
// in ascending order. A piece that fails is read again into an empty part, so each must change
// nothing but its part. Scan then passes the parts to emit: one at a time, in ascending order, and
// each once. Options.Lost and Options.Progress take turns with emit.
func Scan[T any, P Part[T]](ctx context.Context, v *View, o Options, each func(P, *Inode) error, emit func(P) error,
) (Result, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	// Later inodes belong to later views, and a busy volume would never let the scan finish.
	o.Last = min(cmp.Or(o.Last, lastIno), v.super.NextIno-1)
	s := &scan{o: o, next: o.First, turn: make(chan struct{})}
	s.use(v)
	close(s.turn)

	var wg sync.WaitGroup
	for range workers(v, o.Workers) {
		wg.Go(func() {
			part := P(new(T))
			w := worker{
				s: s, reset: part.Reset,
				each: func(in *Inode) error { return each(part, in) }, emit: func() error { return emit(part) },
			}
			if err := w.run(ctx); err != nil {
				fail(err)
			}
		})
	}
	wg.Wait()
	return Result{s.inodes, s.view}, context.Cause(ctx)
}

func workers(v *View, asked int) int {
	perCursor := max(leafMemory, len(v.trees)*format.LargeSize)
	return max(cmp.Or(asked, min(2*runtime.GOMAXPROCS(0), maxWorkers, scanMemory/perCursor)), 1)
}

// scan hands out the pieces.
type scan struct {
	o      Options
	inodes uint64 // belongs to the piece whose turn it is

	mu    sync.Mutex // held while parents or a newer super block are read
	view  *View
	trees []*tree       // the trees of view, which read only parent blocks
	next  format.Ino    // the first inode of the next piece
	turn  chan struct{} // closed when the last piece so far was emitted
}

// piece is a range of inodes.
type piece struct {
	first, last format.Ino
	turn, done  chan struct{}
}

func (s *scan) use(v *View) {
	s.view, s.trees = v, s.trees[:0]
	for _, r := range v.trees {
		s.trees = append(s.trees, v.newTree(r.BtreeRoot, 0))
	}
}

// take returns the next piece and the view to read it from. The view is nil at the end.
func (s *scan) take() (piece, *View, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next > s.o.Last {
		return piece{}, nil, nil
	}
	for range maxTries {
		last, err := s.cut()
		if err == nil {
			p := piece{s.next, last, s.turn, make(chan struct{})}
			s.next, s.turn = last+1, p.done
			return p, s.view, nil
		}
		if err := s.follow(s.view, err); err != nil {
			return piece{}, nil, err
		}
	}
	return piece{}, nil, errTooFast
}

// cut returns the last inode of the next piece.
func (s *scan) cut() (format.Ino, error) {
	from, last := format.KeyInode(s.next), s.o.Last
	for _, t := range s.trees {
		var end format.Key
		leaves, bad := t.siblings(&from, 0)
		if bad == nil {
			end = leaves[min(len(leaves), pieceLeaves)-1].Hi
		} else if err := s.view.judge(bad, &from); errors.As(err, new(*Damage)) {
			end = bad.Hi // the worker meets the damage too
		} else {
			return 0, err
		}
		if end.Zone == format.ZoneFS {
			last = min(last, format.Ino(end.First))
		}
	}
	return last, nil
}

// follow moves on from a view that has failed, if the error and the options allow that.
func (s *scan) follow(from *View, err error) error {
	if !s.o.Follow || !errors.Is(err, ErrStale) {
		return err
	}
	if s.view != from {
		return nil
	}
	next, err := from.Newest()
	if err == nil {
		s.use(next)
	}
	return err
}

// newer is follow for a worker. It returns the view to go on with.
func (s *scan) newer(from *View, err error) (*View, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err = s.follow(from, err)
	return s.view, err
}

// worker reads one piece after the other.
type worker struct {
	s     *scan
	reset func()
	each  func(*Inode) error
	emit  func() error

	cursor *Cursor
	inodes uint64 // the number of inodes of the current piece
	lost   []loss // the losses of the current piece, in ascending order
}

// loss is a range of inodes that cannot be read.
type loss struct {
	first, last format.Ino
	damage      *Damage
}

func (w *worker) run(ctx context.Context) error {
	defer w.open(nil)
	for ctx.Err() == nil {
		p, v, err := w.s.take()
		if v == nil {
			return err
		}
		if err := w.read(ctx, p, v); err != nil {
			return err
		}
		select {
		case <-p.turn:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			break
		}
		if err := w.report(); err != nil {
			return err
		}
		close(p.done)
	}
	return nil
}

// open gives the worker a cursor of v, or none.
func (w *worker) open(v *View) {
	if w.cursor != nil && w.cursor.v != v {
		w.cursor.Close()
		w.cursor = nil
	}
	if w.cursor == nil && v != nil {
		w.cursor = v.Cursor()
	}
}

// read fills the part with a piece. It starts again after each failure, since the part may have
// some of an inode that is incomplete.
func (w *worker) read(ctx context.Context, p piece, v *View) error {
	w.lost = w.lost[:0]
	for tries := 0; tries < maxTries; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		w.open(v)
		err := w.try(p)
		if w.cursor.err != nil {
			err = w.cursor.err // an error of each may only follow from it
		} else if !errors.Is(err, ErrStale) { // each may read the view through a cursor of its own
			return err
		}
		w.cursor.Reset()
		if d := (*Damage)(nil); errors.As(err, &d) && w.s.o.Lost != nil && w.lose(p, d) {
			continue
		}
		if v, err = w.s.newer(v, err); err != nil {
			return err
		}
		tries++
	}
	return errTooFast
}

// lose adds the inodes of the piece that damage hides, and reports whether any of them is new.
func (w *worker) lose(p piece, d *Damage) bool {
	first, last := d.Inodes()
	if n := len(w.lost); n > 0 {
		p.first = w.lost[n-1].last + 1
	}
	first, last = max(first, p.first), min(last, p.last)
	if first <= last {
		w.lost = append(w.lost, loss{first, last, d})
	}
	return first <= last
}

// try reads the inodes of a piece that are not lost.
func (w *worker) try(p piece) error {
	w.reset()
	w.inodes = 0
	for _, l := range w.lost {
		if l.first > p.first {
			if err := w.visit(p.first, l.first-1); err != nil {
				return err
			}
		}
		p.first = l.last + 1
	}
	return w.visit(p.first, p.last)
}

func (w *worker) visit(first, last format.Ino) error {
	for in := range w.cursor.Inodes(first, last) {
		w.inodes++
		if err := w.each(in); err != nil {
			return err
		}
	}
	return w.cursor.err
}

// report passes on the results of a piece whose turn has come.
func (w *worker) report() error {
	s := w.s
	for _, l := range w.lost {
		if err := s.o.Lost(l.first, l.last, l.damage); err != nil {
			return err
		}
	}
	if err := w.emit(); err != nil {
		return err
	}
	s.inodes += w.inodes
	if s.o.Progress != nil {
		s.o.Progress(s.inodes)
	}
	return nil
}
