// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"scoutfs/internal/base/syncs"
	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/catalog"
	"scoutfs/internal/tape/library"
	"scoutfs/internal/tape/scsi"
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
}

func (s *Server) warm(e catalog.Entry) error {
	if s.onDisk(e) != "" {
		return nil
	}
	return s.recall(e)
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
		r = &reader{Server: s, name: e.Cartridge, wake: make(chan struct{}, 1)}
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
			sleep(r.ctx, 5*time.Second)
		}
		isDone = r.ctx.Err() != nil || !r.library.Has(r.name) || r.available(r.name) != nil
		r.mu.Lock()
		isDone = isDone || len(r.wants) == 0
		if isDone {
			delete(r.readers, r.name)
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
		if err == nil && e.Exists() && !e.IsLost() && e.Cartridge == r.name {
			err = r.fetch(r.ctx, t, e)
		}
		if err == errNoRoom {
			sleep(r.ctx, time.Second)
			continue
		}
		r.next = want.File + 1
		if err != nil {
			return err
		}
		r.mu.Lock()
		i, _ := r.search(want.File)
		r.wants = slices.Delete(r.wants, i, i+1)
		r.mu.Unlock()
	}
	return nil
}

// fetch makes an object ready.
func (s *Server) fetch(ctx context.Context, t *library.Turn, e catalog.Entry) error {
	f := s.recalls.add()
	err := errNoRoom
	if ok, _ := s.recalls.grow(f, e.Size); ok {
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
	// A drive that lacks the library's key for a cartridge says nothing about its data.
	isUnreadable := cartridge.IsFault(err) && !scsi.HasKey(err, scsi.DataProtect)
	if isUnreadable || err == nil && e.Failures > 0 {
		s.noteRead(e, err == nil)
	}
	return err
}

func (s *Server) noteRead(e catalog.Entry, isIntact bool) {
	if err := s.catalog.Update(func(tx *catalog.Tx) { s.markRead(tx, e, isIntact) }); err != nil {
		s.log.Error("cannot record a read", "key", e.Key, "err", err)
	}
}

// markRead records the result of a read, and reports whether that place still counts for the key.
func (s *Server) markRead(tx *catalog.Tx, read catalog.Entry, isIntact bool) bool {
	e := tx.Get(read.Pool, read.Key)
	switch {
	case e.Object != read.Object || e.Cartridge != read.Cartridge:
		return false
	case isIntact:
		e.Failures = 0
		e.IsChecked = e.IsChecked || read.IsChecked
	case e.Cartridge != "" && s.canRewrite(e):
		e = catalog.Entry{Object: e.Object, Pool: e.Pool}
	case !e.IsLost():
		e.Failures++
		e.IsChecked = e.IsChecked || read.IsChecked
		s.log.Error("cannot read an object: run 'scoutfs archive verify' to replace its copies", "pool", e.Pool,
			"key", e.Key, "cartridge", e.Cartridge, "attempt", e.Failures)
	}
	tx.Put(e)
	return true
}
