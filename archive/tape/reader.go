// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/base/syncs"
)

// maxWants bounds the memory for the recalls of one cartridge. The archiver repeats its requests.
const maxWants = 10_000

// reader recalls the wanted objects of one cartridge. It sweeps forward, and turns back only when
// nothing is wanted ahead, so no object starves.
type reader struct {
	*Server
	name  string
	wake  chan struct{}
	next  int             // the file at which the sweep goes on
	wants []catalog.Entry // sorted by file; guarded by mu
	// progress is closed when an object is no longer wanted. It is guarded by mu.
	progress chan struct{}
}

func (s *Server) warm(e catalog.Entry) error {
	if s.onDisk(e) != "" {
		return nil
	}
	if !e.IsUnreadable() {
		return s.recall(e)
	}
	if s.isRetryDue(e) {
		_ = s.recall(e) // the call fails in any case, so that another copy serves meanwhile
	}
	return fmt.Errorf("the object is unreadable on cartridge %s, and is tried again later: "+
		"run 'scoutfs tape verify %[1]s' to try now, or 'scoutfs tape reclaim %[1]s' to give it up", e.Cartridge)
}

// isRetryDue lets ever more time pass between the recalls of an unreadable object, up to a day.
func (s *Server) isRetryDue(e catalog.Entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.retries[nameOf(e)]
	if time.Since(f.last) < restTime<<min(f.count, 7) {
		return false
	}
	s.retries[nameOf(e)] = failures{count: f.count + 1, last: time.Now()}
	return true
}

// awaitRecall returns when an object is on the disk. It fails with ErrCold if no recall will bring
// it.
func (s *Server) awaitRecall(ctx context.Context, e catalog.Entry) error {
	for {
		var progress chan struct{}
		s.mu.Lock()
		if r := s.readers[e.Cartridge]; r != nil {
			if _, isWanted := r.search(e.File); isWanted {
				progress = r.progress
			}
		}
		s.mu.Unlock()
		if s.onDisk(e) != "" {
			return nil
		} else if progress == nil {
			return ErrCold
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// recall fails if the cartridge is not at hand, so that the archiver turns to another copy.
func (s *Server) recall(e catalog.Entry) error {
	if e.Cartridge == "" {
		return errors.New("the object is gone from the spool: check that disk")
	}
	if err := s.available(e.Cartridge); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.readers[e.Cartridge]
	if r == nil {
		r = &reader{Server: s, name: e.Cartridge, wake: make(chan struct{}, 1), progress: make(chan struct{})}
		s.readers[r.name] = r
		s.tasks.Go(r.run)
	}
	if i, ok := r.search(e.File); !ok && len(r.wants) < maxWants {
		r.wants = slices.Insert(r.wants, i, e)
		syncs.Wake(r.wake)
	}
	return nil
}

func (r *reader) search(file int) (int, bool) {
	return slices.BinarySearchFunc(r.wants, file, func(e catalog.Entry, file int) int { return e.File - file })
}

func (r *reader) run() {
	for isDone := false; !isDone; {
		if err := r.use(r.ctx, r.name, "recall", r.sweep); err != nil {
			syncs.Sleep(r.ctx, 5*time.Second)
		}
		isDone = r.ctx.Err() != nil || !r.has(r.name) || r.available(r.name) != nil
		r.mu.Lock()
		isDone = isDone || len(r.wants) == 0
		if isDone {
			delete(r.readers, r.name)
			close(r.progress)
		}
		r.mu.Unlock()
	}
}

func (r *reader) peek() (_ catalog.Entry, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.wants) == 0 {
		return catalog.Entry{}, false
	}
	i, _ := r.search(r.next)
	return r.wants[i%len(r.wants)], true
}

var errNoRoom = cartridge.Local(errors.New("the spool is full of recalled objects: try again later"))

// sweep reads for one turn, but only as fast as the archiver takes the objects from the spool.
func (r *reader) sweep(t *library.Turn) error {
	for !t.IsOver() && r.ctx.Err() == nil {
		want, ok := r.peek()
		if !ok && t.Linger(r.ctx, r.wake) {
			continue
		} else if !ok {
			break
		}
		e, err := r.catalog.Get(want.Pool, want.Key) // it may have moved
		if err == nil && e.Exists() && !r.isLost(e) && e.Cartridge == r.name {
			err = r.fetch(r.ctx, t, e)
		}
		if err == errNoRoom {
			syncs.Sleep(r.ctx, time.Second)
			continue
		}
		if cartridge.IsUnreadable(err) && !t.IsRetry { // the next drive begins with this object
			r.next = want.File
			return err
		}
		r.next = want.File + 1
		if err == nil || cartridge.IsFault(err) {
			r.forget(want)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) forget(want catalog.Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, _ := r.search(want.File)
	r.wants = slices.Delete(r.wants, i, i+1)
	close(r.progress)
	r.progress = make(chan struct{})
}

// fetch makes an object ready.
func (s *Server) fetch(ctx context.Context, t *library.Turn, e catalog.Entry) error {
	f := s.recalls.add()
	err := errNoRoom
	hasRoom := isResident(e.Key) // spool_size does not count these
	if !hasRoom {
		hasRoom, _ = s.recalls.grow(f, e.Size)
	}
	if hasRoom {
		err = s.read(ctx, t, e, s.recalls, f)
	}
	if err == nil && !isResident(e.Key) {
		s.recalls.publish(f, nameOf(e), unreadTime)
		return nil
	}
	defer s.recalls.remove(f)
	if err != nil {
		return err
	}
	return cartridge.Local(s.settle(f, e))
}

// read copies an object from its cartridge to a file of a spool.
func (s *Server) read(ctx context.Context, t *library.Turn, e catalog.Entry, to *spool, f *spooled) error {
	err := to.fill(f, func(w io.Writer) error { return t.Read(ctx, e.Object, w) })
	if err == nil {
		s.bytesRead.Add(e.Size)
	}
	if cartridge.IsFault(err) {
		s.noteRead(e, 1)
	} else if err == nil && e.Failures > 0 {
		s.noteRead(e, 0)
	}
	return err
}

func (s *Server) noteRead(e catalog.Entry, failed uint8) {
	if err := s.catalog.Update(func(tx *catalog.Tx) { s.markRead(tx, e, failed) }); err != nil {
		s.log.Error("cannot record a read", "key", e.Key, "err", err)
	}
}

// markRead records how many reads of an object at a place have failed, or with 0 a success.
func (s *Server) markRead(tx *catalog.Tx, read catalog.Entry, failed uint8) {
	e := tx.Get(read.Pool, read.Key)
	switch {
	case e.Object != read.Object || e.Cartridge != read.Cartridge:
		// A rebuild may have chosen the wrong one of two places, since it has read neither.
		isDoubtful := e.Failures > 0 || !e.IsChecked && s.catalog.Cartridge(e.Cartridge).IsRebuilt
		if failed > 0 || !read.IsChecked || e.Version != read.Version || !isDoubtful {
			return
		}
		e = read
	case failed == 0:
		e.Failures = 0
		e.IsLost = false
		e.IsChecked = e.IsChecked || read.IsChecked
	case e.Cartridge != "" && s.canRewrite(e):
		e = catalog.Entry{Object: e.Object, Pool: e.Pool}
	default:
		e.Failures = min(e.Failures+failed, catalog.MaxFailures)
		e.IsChecked = e.IsChecked || read.IsChecked
		s.log.Error("cannot read an object: it is kept, and tried again", "pool", e.Pool, "key", e.Key,
			"cartridge", e.Cartridge, "attempt", e.Failures)
	}
	tx.Put(e)
}

// isLost reports whether an object counts as missing: it is unreadable, and either it is on no
// cartridge, or an administrator has run a reclaim or has given up its cartridge.
func (s *Server) isLost(e catalog.Entry) bool {
	return e.IsUnreadable() && (e.IsLost || e.Cartridge == "" || s.catalog.Cartridge(e.Cartridge).Fault == givenUp)
}
