// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
)

const (
	// maxWindow is how many pieces one request fetches for an application that reads on.
	maxWindow = 64
	// streak is after how many pieces in a row an application streams its file. Programs that only
	// look at a file, such as file(1) and previews, read up to two or three.
	streak = 8
	// linger is how long a recall waits for an application to need another piece.
	linger     = 100 * time.Millisecond
	openLinger = time.Second // the same while its request has more pieces
	lingerPoll = 2 * time.Millisecond
)

// stretch is the pieces of one request, from next up to end.
type stretch struct{ next, end, window int }

// follow moves a stretch to piece i, for which an application waits. A request for an application
// that reads on goes twice as far as the last one.
func (p *pieceRecall) follow(s *stretch, i int) {
	switch {
	case s.window == 0 && i == 0 && p.readsThrough:
		s.window = maxWindow
	case s.window == 0:
		s.window = max(p.behind(i), 1)
	case i != s.next:
		s.window = 1
	case i < s.end && !p.from.ReadsAhead():
		return
	case i < s.end: // ranges can be added to the open ones, so they need not run out
		s.window = min(s.window+1, maxWindow)
	default:
		s.window = min(2*s.window, maxWindow)
	}
	s.next = i
	s.end = min(i+s.window, p.table.Len())
}

// follower is a recall that goes where applications wait.
type follower struct {
	*pieceRecall
	stretch
	isSlowCopy bool      // see [pieceRecall.isSlow]
	isStreamed bool      // an application has read a streak of pieces
	lastStaged time.Time // or when the recall began
}

// followerState is what a [follower] does next.
type followerState int

const (
	serving      followerState = iota // it moves its request to a piece for which an application waits
	servingAside                      // it fetches such a piece apart, and keeps its request
	readingAhead                      // it takes the next piece of its request
	lingering                         // it waits for an application to need another piece
	leaving                           // no application has needed one for some time
	complete                          // the whole file is online
)

// followWaiters stages the pieces that applications wait for, in turns, and those that follow in
// the same request.
func (p *pieceRecall) followWaiters(ctx context.Context) error {
	f := &follower{pieceRecall: p, isSlowCopy: p.isSlow(ctx), lastStaged: time.Now()}
	for ctx.Err() == nil {
		state, piece, err := f.state()
		if err != nil {
			return err
		}
		switch state {
		case serving:
			err = f.serve(ctx, piece)
		case servingAside:
			err = f.serveAside(ctx, piece)
		case readingAhead:
			err = f.readAhead(ctx)
		case lingering:
			syncs.Sleep(ctx, lingerPoll)
			err = ctx.Err()
		case leaving:
			if f.isSlowCopy || f.isStreamed {
				f.queueRest(ctx)
			}
			return nil
		case complete:
			return nil
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// state also returns the piece for which an application waits, if there is one.
func (f *follower) state() (_ followerState, piece int, _ error) {
	piece, isWaitedFor, err := f.nextWaiter(f.next, f.window == 0)
	hasMore := f.next < f.end
	switch {
	case err != nil:
		return 0, 0, err
	case isWaitedFor && hasMore && piece != f.next && f.from.ReadsAhead(): // a move would drop ranges
		return servingAside, piece, nil
	case isWaitedFor:
		return serving, piece, nil
	case hasMore && f.mayReadAhead():
		return readingAhead, 0, nil
	}

	attrs, err := f.env.Volume.Peek(f.file.Ino)
	idle := time.Since(f.lastStaged)
	switch {
	case err != nil || attrs.Offline == 0:
		return complete, 0, err
	case idle >= openLinger, idle >= linger && !hasMore:
		return leaving, 0, nil
	}
	return lingering, 0, nil
}

// mayReadAhead is false above the low watermark, unless that would stop a tape, or the next piece
// is fetched already.
func (f *follower) mayReadAhead() bool {
	return f.isSlowCopy || f.hasRanges || f.room.left(f.dir.Policy().Release.Low) >= f.storedIn(f.next, f.next+1)
}

func (f *follower) serve(ctx context.Context, piece int) error {
	f.follow(&f.stretch, piece)
	f.noteProgress(piece)
	hasStaged, err := f.stageNext(ctx, f.storedIn(f.next, f.end))
	if err != nil || hasStaged {
		return err
	}
	if len(f.badRanges(f.file.Ino)) > 0 {
		return unix.ESTALE // the next attempt heals them
	}
	syncs.Sleep(ctx, lingerPoll) // there was only a hole, or another worker was faster
	return ctx.Err()
}

// noteProgress looks at how far the application that waits for a piece has come. It may never wait
// again in a short file, so there it is enough that its request has reached the end.
func (f *follower) noteProgress(piece int) {
	if f.isStreamed {
		return
	}
	behind := f.behind(piece)
	f.isStreamed = behind >= streak
	if f.isStreamed || behind > 0 && piece < streak && f.end == f.table.Len() {
		f.sequences.readThrough(f.file.File, f.isStreamed)
	}
}

// serveAside gives the open request its turn afterwards.
func (f *follower) serveAside(ctx context.Context, piece int) error {
	open := f.from
	f.from = open.Beside()
	err := f.stagePiece(ctx, piece, piece+1, f.storedIn(piece, piece+1))
	f.from.Close()
	f.from = open
	if err != nil {
		return err
	}
	return f.readAhead(ctx)
}

// readAhead releases no file. It gives up the rest of the request if the volume is full.
func (f *follower) readAhead(ctx context.Context) error {
	hasStaged, err := f.stageNext(ctx, 0)
	if errors.Is(err, unix.ENOSPC) {
		f.end = f.next
		return nil
	}
	if err != nil || hasStaged {
		return err
	}
	syncs.Sleep(ctx, lingerPoll)
	return ctx.Err()
}

// stageNext stages the next piece of the request. room is for [pieceRecall.stagePiece].
func (f *follower) stageNext(ctx context.Context, room int64) (hasStaged bool, _ error) {
	before := f.file.last.staged
	if err := f.stagePiece(ctx, f.next, f.end, room); err != nil {
		return false, err
	}
	f.next++
	f.lastStaged = time.Now()
	return f.file.last.staged > before, nil
}

// storedIn returns the bytes of the pieces from first up to, and without, end.
func (p *pieceRecall) storedIn(first, end int) int64 {
	return p.table.Stored(end-1).End - p.table.Stored(first).Off
}

// nextWaiter returns the first piece after next for which an application waits, going round. So
// next itself comes last, and an application that reads on holds up no other.
func (p *pieceRecall) nextWaiter(next int, isFirst bool) (i int, ok bool, _ error) {
	offsets, err := p.env.Volume.WaitingAt(p.file.Ino)
	if err != nil || len(offsets) == 0 {
		return 0, false, err
	}
	if offsets[len(offsets)-1] >= p.file.Size {
		return 0, false, unix.ESTALE
	}
	n := 0
	// Each copy starts at the lowest waiter. So that one gets its data, or fails with all copies.
	if !isFirst && next < p.table.Len() {
		n, _ = slices.BinarySearch(offsets, p.table.Span(next).End)
	}
	return p.table.At(offsets[n%len(offsets)]), true, nil
}
