// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"io"
	"iter"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"scoutfs/internal/base/syncs"
	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/catalog"
	"scoutfs/internal/tape/library"
)

// A batch takes what arrives while it is written, up to these limits.
const (
	batchBytes   = 64 << 30
	batchObjects = 4000
)

// write is an entry that waits to be written to a cartridge. If the entry names a cartridge
// already, a reclaim is moving it from there.
type write struct {
	entry catalog.Entry
	path  string
	// done gets the result for the caller of submit. It is nil for an entry of the backlog, for
	// which no caller waits.
	done  chan error
	input *cartridge.Input // the state of the current attempt
}

// writer appends to one cartridge of a pool at a time.
type writer struct {
	*Server
	pool         string
	wake         chan struct{}
	isBacklogDue atomic.Bool
	isStuck      atomic.Bool // the writer has work, but no cartridge with room
	queue        []*write    // guarded by mu
}

func (s *Server) writerOf(pool string) *writer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writers[pool] == nil {
		s.writers[pool] = &writer{Server: s, pool: pool, wake: make(chan struct{}, 1)}
		s.tasks.Go(s.writers[pool].run)
	}
	return s.writers[pool]
}

// backlog returns the entries that the catalogue has, but no cartridge yet: deletions, indexes, and
// resident objects whose copy on tape was unreadable. No caller waits for them, so they go with the
// next batch.
func (w *writer) backlog() iter.Seq[catalog.Entry] {
	return func(yield func(catalog.Entry) bool) {
		for e, err := range w.catalog.On(w.pool, "") {
			if err != nil {
				w.log.Error("cannot read the catalogue", "err", err)
			} else if !e.IsLost() && !yield(e) {
				return
			}
		}
	}
}

// askForBacklog makes the writer start a batch if any entry of the backlog is at least that old.
func (w *writer) askForBacklog(age time.Duration) {
	for e := range w.backlog() {
		if time.Since(time.Unix(0, e.Version)).Abs() >= age {
			w.isBacklogDue.Store(true)
			syncs.Wake(w.wake)
			return
		}
	}
}

// submit returns when the entries are on a cartridge and in the catalogue, or never will be.
func (w *writer) submit(ctx context.Context, list ...*write) (failure error) {
	done := make(chan error, len(list))
	for _, one := range list {
		one.done = done
	}
	w.mu.Lock()
	w.queue = append(w.queue, list...)
	w.mu.Unlock()
	syncs.Wake(w.wake)
	for left := len(list); left > 0; {
		select {
		case err := <-done:
			failure = cmp.Or(failure, err)
			left--
		case <-time.After(time.Second):
			// A write that is in a batch cannot be cancelled, since the drive reads its file. It
			// may return to the queue, so the withdrawal is repeated until each write has a result.
			if ctx.Err() != nil {
				w.withdraw(done, ctx.Err())
			}
		}
	}
	return failure
}

// withdraw fails the queued writes of one call of submit, which its channel identifies.
func (w *writer) withdraw(done chan error, why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = slices.DeleteFunc(w.queue, func(one *write) bool {
		if one.done == done {
			done <- why
		}
		return one.done == done
	})
}

func (w *writer) take() (first *write) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) > 0 {
		first = w.queue[0]
		w.queue = w.queue[1:]
	}
	return first
}

func (w *writer) hasWork() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue) > 0 || w.isBacklogDue.Load()
}

// run is the goroutine of the pool. It asks for a drive whenever it has work and a cartridge.
func (w *writer) run() {
	for w.ctx.Err() == nil {
		name := w.choose()
		isStuck := name == "" && w.hasWork()
		if !w.isStuck.Swap(isStuck) && isStuck {
			w.log.Warn("a cartridge with room is wanted: insert one, or run 'scoutfs tape label'", "pool", w.pool)
		}
		if name == "" || !w.hasWork() {
			select {
			case <-w.wake:
			case <-time.After(watchTime):
			case <-w.ctx.Done():
			}
		} else if err := w.use(w.ctx, name, "write", w.fill); err != nil {
			// Server.use has recorded the failure, so the next choice may be another cartridge.
			sleep(w.ctx, 5*time.Second)
		}
	}
}

// choose returns the fullest cartridge of the pool that has room and is at hand, or "".
func (w *writer) choose() string {
	var best catalog.Cartridge
	for _, c := range w.catalog.Cartridges() {
		isFuller := best.Name == "" || c.Written > best.Written
		if c.Pool == w.pool && c.IsWritable() && isFuller && w.library.Has(c.Name) && w.available(c.Name) == nil {
			best = c
		}
	}
	return best.Name
}

// fill writes batches until the turn in the drive is over, the cartridge takes no more, or no
// further work arrives.
func (w *writer) fill(t *library.Turn) error {
	for !t.IsOver() && w.ctx.Err() == nil {
		c := w.catalog.Cartridge(t.Label.Name)
		if c.Pool != w.pool || !c.IsWritable() {
			break
		}
		if w.hasWork() {
			if err := w.writeBatch(t, c); err != nil {
				return err
			}
			if w.catalog.Cartridge(c.Name).IsFull { // the backlog may not have fitted
				w.askForBacklog(0)
			}
		} else if !t.Linger(w.ctx, w.wake) {
			break
		}
	}
	return nil
}

// writeBatch appends one batch to the cartridge, records it in the catalogue, and answers the
// callers.
func (w *writer) writeBatch(t *library.Turn, c catalog.Cartridge) (err error) {
	if err := t.FindEnd(w.ctx, c.Known); err != nil {
		return err
	}
	// A crash may leave a TOC on the tape that the catalogue lacks. This mark tells the next
	// FindEnd that such a TOC was never acknowledged, and does not mean that the catalogue is
	// outdated.
	if err := w.catalog.Change(c.Name, func(c *catalog.Cartridge) { c.IsWriting = true }); err != nil {
		return err
	}
	var batch []*write
	defer func() { w.answer(batch, err) }()
	toc, err := t.Append(w.ctx, w.gather(&batch), w.peers())
	if err != nil {
		return err
	}
	// A reclaim erases the old cartridge, so a moved object is read back before it gets its new
	// place.
	isMove := slices.ContainsFunc(batch, func(one *write) bool { return one.entry.Cartridge != "" })
	if isMove {
		if err := checkBatch(w.ctx, t, toc); err != nil {
			return err
		}
	}
	return w.catalog.Update(func(tx *catalog.Tx) {
		c := tx.Cartridge(c.Name)
		for _, o := range toc.Objects {
			tx.Put(catalog.Entry{Object: o, Pool: w.pool, Cartridge: c.Name, IsChecked: isMove})
			c.Written += o.Size
			w.bytesWritten.Add(o.Size)
		}
		// Checked covers the tape from its start, so it advances only if no earlier batch is
		// unread.
		if isMove && c.Checked == c.Last {
			c.Checked = toc.File
		}
		c.Last = toc.File
		c.IsWriting = false
		c.IsFull = c.IsFull || toc.IsFull
		c.WrittenAt = time.Now()
	})
}

// peers returns the barcodes of the pool for a TOC, from which a rebuild learns what it must scan.
func (w *writer) peers() (names []string) {
	for _, c := range w.catalog.Cartridges() {
		if c.Pool == w.pool && c.Fault != givenUp {
			names = append(names, c.Name)
		}
	}
	return names
}

// gather returns the inputs of a batch. It takes each write from the queue only when the drive is
// ready for it, and adds it to batch. The backlog comes last, so that it has the indexes of all
// these objects.
func (w *writer) gather(batch *[]*write) iter.Seq[*cartridge.Input] {
	add := func(one *write) *cartridge.Input {
		*batch = append(*batch, one)
		open := func() (io.ReadCloser, error) { return os.Open(one.path) }
		one.input = &cartridge.Input{Object: one.entry.Object, Open: open}
		return one.input
	}
	return func(yield func(*cartridge.Input) bool) {
		// If this batch leaves a backlog behind, Server.watch asks for it again.
		w.isBacklogDue.Store(false)
		for size := int64(0); size < batchBytes && len(*batch) < batchObjects; {
			one := w.take()
			if one == nil {
				break
			}
			size += one.entry.Size
			if !yield(add(one)) {
				return
			}
		}
		for e := range w.backlog() {
			// The limit is doubled, so that a full batch still has room for an index of each
			// object.
			if len(*batch) >= 2*batchObjects || !yield(add(&write{entry: e, path: w.residentPath(e)})) {
				w.isBacklogDue.Store(true)
				return
			}
		}
	}
}

// answer tells the callers the result of a batch. What the tape has not taken is queued again.
func (w *writer) answer(batch []*write, err error) {
	var again []*write
	for _, one := range batch {
		switch isBacklog := one.done == nil; {
		case isBacklog && one.input.Err != nil:
			// The file on the disk is unreadable. After repeated failures the entry counts as lost,
			// and leaves the backlog.
			w.noteRead(one.entry, false)
		case isBacklog: // an entry that was not written stays in the backlog
		case one.input.Err != nil || cartridge.IsLocal(err) || err == nil && one.input.IsWhole():
			// The object is durable, or this host has failed, and then another cartridge would not
			// help.
			one.done <- cmp.Or(one.input.Err, err)
		default:
			// The drive or the cartridge has failed, or the object did not fit.
			again = append(again, one)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = append(again, w.queue...)
}
