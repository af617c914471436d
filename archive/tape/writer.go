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

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/base/syncs"
)

// A batch takes what arrives while it is written, up to this many objects and batchBytes.
const batchObjects = 4000

// batchBytes is what an agent sends in one round. A larger batch would answer several rounds at
// once, and the drive would then wait until the agent has filled the spool again.
func (s *Server) batchBytes() int64 { return 4 * s.objectSize() }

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

// writer has what waits for the cartridges of a pool. Its lanes write it.
type writer struct {
	*Server
	pool           string
	lanes          []*lane
	isBacklogTaken atomic.Bool // one lane is writing the backlog, so the others leave it out
	isBacklogDue   atomic.Bool
	isStuck        atomic.Bool // the writer has work, but no cartridge with room
	queue          []*write    // guarded by mu
}

func (s *Server) writerOf(pool string) *writer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writers[pool] == nil {
		w := &writer{Server: s, pool: pool}
		for range max(s.config.WriteDrives, 1) {
			w.lanes = append(w.lanes, &lane{writer: w, more: make(chan struct{}, 1)})
		}
		for _, l := range w.lanes {
			s.tasks.Go(l.run)
		}
		s.writers[pool] = w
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
			} else if !w.isLost(e) && !yield(e) {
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
			w.wake()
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
	w.wake()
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
	return len(w.queue) > 0 || w.isBacklogDue.Load() && !w.isBacklogTaken.Load()
}

func (w *writer) wake() {
	for _, l := range w.lanes {
		syncs.Wake(l.more)
	}
}

// writeBatch appends one batch to the cartridge, records it in the catalogue, and answers the
// callers.
func (w *writer) writeBatch(t *library.Turn, c catalog.Cartridge) (err error) {
	if err := t.FindEnd(w.ctx, c.Known); err != nil {
		return err
	}
	if !w.hasWork() { // another lane has taken it meanwhile
		return nil
	}
	withBacklog := !w.isBacklogTaken.Swap(true)
	if withBacklog {
		defer w.isBacklogTaken.Store(false)
	}
	// A crash may leave a TOC on the tape that the catalogue lacks. This mark tells the next
	// FindEnd that such a TOC was never acknowledged, and does not mean that the catalogue is
	// outdated.
	if err := w.catalog.Change(c.Name, func(c *catalog.Cartridge) { c.IsWriting = true }); err != nil {
		return err
	}
	var batch []*write
	defer func() { w.answer(batch, err) }()
	toc, err := t.Append(w.ctx, w.gather(&batch, withBacklog), w.peers())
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
		if c.IsReadBack() || c.IsRebuilt {
			c.UnreadSince = time.Now()
			c.IsRebuilt = false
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

// peers returns the names in the pool for a TOC, from which a rebuild learns what it must scan.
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
func (w *writer) gather(batch *[]*write, withBacklog bool) iter.Seq[*cartridge.Input] {
	add := func(one *write) *cartridge.Input {
		*batch = append(*batch, one)
		open := func() (io.ReadCloser, error) { return os.Open(one.path) }
		one.input = &cartridge.Input{Object: one.entry.Object, Open: open}
		return one.input
	}
	return func(yield func(*cartridge.Input) bool) {
		for size := int64(0); size < w.batchBytes() && len(*batch) < batchObjects; {
			one := w.take()
			if one == nil {
				break
			}
			size += one.entry.Size
			if !yield(add(one)) {
				return
			}
		}
		if !withBacklog {
			return
		}
		// If this batch leaves a backlog behind, Server.watch asks for it again.
		w.isBacklogDue.Store(false)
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
			w.noteRead(one.entry, 1)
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
