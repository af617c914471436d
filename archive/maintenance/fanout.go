// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
)

// Destinations share one walk of the volume, since that is most of the cost of a dump. One that
// would hold the others up gets a walk of its own.
const (
	// patience is how long the shared walk waits for a destination: before it starts, and in all
	// while it runs.
	patience = 10 * time.Second
	// backlog is how many writes, of one frame each, a destination may be behind.
	backlog = 16
)

var errLeftBehind = errors.New("the destination is slower than the others")

// stores are some destinations by their names.
type stores = map[string]destination.Store

// outcome is the result of a dump in one destination.
type outcome struct {
	*survey       // nil if the walk has failed
	err     error // why the destination does not have the dump
}

// feed carries the entries of a dump from a walk to one destination.
type feed struct {
	*target
	begun  chan *survey // gets nil if the walk cannot begin
	chunks chan []byte
	err    error         // the result of the walk; valid when chunks is closed
	waited time.Duration // how long this feed has held the walk up
}

func newFeed(t *target) *feed {
	return &feed{target: t, begun: make(chan *survey, 1), chunks: make(chan []byte, backlog)}
}

func (f *feed) end(err error) {
	f.err = err
	close(f.chunks)
}

// dumpEach writes a dump to each destination, and then calls done on the goroutine of that
// destination. It returns the report of the shared walk. It reports to r the destinations that
// cannot be listed. taken is nil unless the volume takes the destinations over.
func (m *Tasks) dumpEach(
	ctx context.Context, names []string, taken stores, r *env.Report, done func(*target, outcome),
) (env.Report, error) {
	shared := spill.NewShared(m.env.Spill).OrMemory()
	defer shared.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	ready, started := make(chan *feed), make(chan struct{})
	for _, name := range names {
		wg.Go(func() {
			t := &target{name: name, shared: shared, store: taken[name], isTaken: taken != nil}
			f := newFeed(t)
			if err := m.list(ctx, t); err != nil {
				m.env.Fail(r, "a destination gets no dump", name, err)
				f = nil
			}
			d := outcome{err: errLeftBehind}
			select {
			case ready <- f:
				if f != nil {
					d = m.receive(ctx, f)
				}
			case <-started:
			}
			if f == nil {
				return
			}
			if d.err == errLeftBehind {
				d = m.dumpAlone(ctx, t)
			}
			m.retainLive(ctx, t, d.survey, r)
			if !t.isTaken && d.survey != nil && (d.err == nil || isFull(d.err)) {
				m.markLosses(ctx, t, d.survey, r)
				m.noteVerifyLoad(t, d.survey, r)
			}
			if d.err == nil { // after the marks, so that health is never silent between them
				d.err = m.writeReceipt(ctx, t, d.survey)
			}
			done(t, d)
		})
	}
	feeds := gather(ready, len(names))
	close(started)
	var walked env.Report
	if len(feeds) == 0 {
		return walked, fmt.Errorf("no destination can take a dump; %s: %w", r.Error, unix.EIO)
	}
	err := m.send(ctx, feeds, &walked)
	return walked, err
}

// gather waits for n destinations, but not long after the first one. nil stands for one that has
// failed.
func gather(ready <-chan *feed, n int) (feeds []*feed) {
	var late <-chan time.Time
	for range n {
		select {
		case f := <-ready:
			if f == nil {
				continue
			}
			if feeds = append(feeds, f); late == nil {
				late = time.After(patience)
			}
		case <-late:
			return feeds
		}
	}
	return feeds
}

// dumpAlone writes a dump to one destination, at its speed.
func (m *Tasks) dumpAlone(ctx context.Context, t *target) outcome {
	var wg sync.WaitGroup
	defer wg.Wait()
	f := newFeed(t)
	wg.Go(func() { _ = m.send(ctx, []*feed{f}, new(env.Report)) }) // the feed gets the error
	return m.receive(ctx, f)
}

// send walks the volume for feeds, and ends each of them.
func (m *Tasks) send(ctx context.Context, feeds []*feed, r *env.Report) error {
	var targets []*target
	for _, f := range feeds {
		targets = append(targets, f.target)
	}
	s, err := m.begin(ctx, targets)
	for _, f := range feeds {
		f.begun <- s
	}
	if err == nil {
		err = m.writeEntries(ctx, env.WriterFunc(func(b []byte) (int, error) {
			feeds = passOn(feeds, slices.Clone(b))
			return len(b), nil
		}), s, r)
	}
	for _, f := range feeds {
		f.end(err)
	}
	return err
}

// passOn gives a chunk to feeds, and returns those that keep up. The last one may take any time.
func passOn(feeds []*feed, chunk []byte) (kept []*feed) {
	for i, f := range feeds {
		select {
		case f.chunks <- chunk:
			kept = append(kept, f)
			continue
		default:
		}
		var late <-chan time.Time
		if len(kept) > 0 || i < len(feeds)-1 {
			late = time.After(patience - f.waited)
		}
		start := time.Now()
		select {
		case f.chunks <- chunk:
			kept, f.waited = append(kept, f), f.waited+time.Since(start)
		case <-late:
			f.end(errLeftBehind)
		}
	}
	return kept
}

// receive stores the dump of a feed. It takes all chunks even if the destination fails: a repack of
// a full destination needs the survey.
func (m *Tasks) receive(ctx context.Context, f *feed) outcome {
	s := <-f.begun
	if s == nil {
		<-f.chunks
		return outcome{err: f.err}
	}
	key := destination.DumpsPrefix + s.ID
	w, end := f.store.Create(ctx, key+catalog.EntriesSuffix, -1)
	for b := range f.chunks {
		_, _ = w.Write(b) // end has the error
	}
	err := end(f.err)
	if f.err != nil {
		return outcome{err: f.err}
	}
	if err != nil {
		return outcome{s, err}
	}
	// A repack deletes older dumps, and objects with names, on the strength of this one.
	if err = readBack(ctx, f.store, s); err == nil {
		err = f.putSummary(ctx, s)
	}
	if err == nil {
		_, err = catalog.ReadSummary(ctx, f.store, s.ID)
	}
	if isFull(err) || errors.Is(err, container.ErrDamaged) {
		_ = deleteDump(ctx, f.store, s.ID) // otherwise a later repack does
	}
	if err == nil {
		m.writeGuide(ctx, f.target, s.Summary)
	}
	return outcome{s, err}
}

// putSummary stores no summary whose lists may be short, since a repack deletes what they lack.
func (t *target) putSummary(ctx context.Context, s *survey) error {
	w, end := t.store.Create(ctx, destination.SummaryKey(s.ID), -1)
	err := catalog.EncodeSummary(w, s.Summary, catalog.Lists{Live: s.live.lists(), Covered: s.covered})
	return end(cmp.Or(t.shared.Err(), err))
}

// writeGuide only logs a failure, since a dump is whole without its guide.
func (m *Tasks) writeGuide(ctx context.Context, t *target, sum *catalog.Summary) {
	own, err := catalog.OwnBranch(m.dir, m.destinations)
	if err == nil {
		err = catalog.WriteGuide(ctx, m.env, own, t.name, t.store, sum, t.covered)
	}
	if err != nil && ctx.Err() == nil {
		m.env.Log.Warn("a dump gets no guide, so an undelete has to read all of it: fix the cause before the next dump",
			"destination", t.name, "dump", sum.ID, "err", err)
	}
}

func isFull(err error) bool { return env.Is(err, unix.ENOSPC, unix.EDQUOT) }

// readBack fails unless a store returns the bytes that the walk has written.
func readBack(ctx context.Context, store destination.Store, s *survey) error {
	body, done, err := store.Open(ctx, destination.DumpsPrefix+s.ID+catalog.EntriesSuffix, 0, -1)
	if err != nil {
		return err
	}
	defer done()
	sum := xxhash.New()
	if _, err = io.Copy(sum, body); err == nil && sum.Sum64() != s.sum {
		err = container.ErrDamaged
	}
	return env.Wrap(err, "%v: dump %s", store, s.ID)
}

// checkDump reads the entries of a dump.
func checkDump(ctx context.Context, s destination.Store, sum *catalog.Summary) error {
	return catalog.ReadDump(ctx, s, sum, func(*container.Entry) error { return nil })
}

// deleteDump deletes the summary first, since that makes a dump count.
func deleteDump(ctx context.Context, s destination.Store, id string) error {
	if err := s.Delete(ctx, destination.SummaryKey(id)); err != nil {
		return err
	}
	if err := s.Delete(ctx, destination.GuidesPrefix+id); env.Ignore(err, objects.ErrLocked) != nil {
		return err
	}
	return s.Delete(ctx, destination.DumpsPrefix+id+catalog.EntriesSuffix)
}
