// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package tape is the server behind `scoutfs tape`: a destination of the archiver whose objects are
// on cartridges. A pool is the cartridges of one destination.
//
//	put -> spool -> commit -> writer of the pool -> append, flush -> catalogue -> "durable"
//	warm -> reader of the cartridge -> spool -> get
//
// # Why nothing is lost
//
//   - Package cartridge only appends, and only to the cartridge that the catalogue describes.
//   - An object is acknowledged after the flush of its table of contents (TOC), so the spool and
//     the catalogue have nothing of it that a cartridge lacks.
//   - The pool is in the label, so the copies of two destinations never share a cartridge.
//   - A moved object keeps its old place until it was read back from the new one.
//   - A cartridge is erased only if it has no entry and no fault, and ends as the catalogue says.
//   - No key counts as missing while a cartridge of its pool has not been scanned.
//   - An unreadable object counts as missing only after an administrator has given it up.
package tape

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/archive/tape/scsi"
	"scoutfs/base/syncs"
)

// Server is a running tape server.
type Server struct {
	config  Config
	log     *slog.Logger
	catalog *catalog.Catalog
	library *library.Library
	// Each has half of the spool, so that copies and recalls never wait for each other's space.
	uploads, recalls *spool

	ctx   context.Context
	stop  context.CancelFunc
	tasks sync.WaitGroup

	bytesWritten, bytesRead atomic.Int64
	rebuilds                atomic.Int32 // the number of calls of Rebuild that run

	mu       sync.Mutex
	writers  map[string]*writer       // keyed by pool; guarded by mu
	readers  map[string]*reader       // keyed by cartridge; guarded by mu
	locks    map[string]chan struct{} // guarded by mu
	checking map[string]bool          // cartridges that are being read back; guarded by mu
	wanted   map[string]time.Time     // absent cartridges, and when they were last needed; guarded by mu
	failures map[string]failures      // keyed by cartridge; guarded by mu
	retries  map[string]failures      // the recalls of unreadable objects, keyed by nameOf; guarded by mu
}

// Start starts a server. open is [Config.Open], except in tests.
func Start(c Config, open func(serial string) (scsi.Device, error), log *slog.Logger) (_ *Server, err error) {
	s := &Server{config: c, log: log, writers: map[string]*writer{}, readers: map[string]*reader{},
		locks: map[string]chan struct{}{}, checking: map[string]bool{}, wanted: map[string]time.Time{},
		failures: map[string]failures{}, retries: map[string]failures{}}
	if err := c.putInForce(log); err != nil {
		return nil, err
	}
	if s.catalog, err = catalog.Open(filepath.Join(c.Spool, catalogFile)); err != nil {
		return nil, err
	}
	if s.uploads, err = newSpool(filepath.Join(c.Spool, "tape-uploads"), c.SpoolSize.Bytes/2); err == nil {
		s.recalls, err = newSpool(filepath.Join(c.Spool, "tape-recalls"), c.SpoolSize.Bytes/2)
	}
	if err == nil {
		err = syncPaths(c.Spool)
	}
	if err != nil {
		s.catalog.Close()
		return nil, err
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.library = library.New(library.Options{Changer: c.Changer, Drives: c.Drives, Open: open, Log: log,
		Report: s.noteLogs})
	if !s.library.IsManual() { // a drive may take hours to load what it has
		s.library.Refresh(s.ctx)
	}
	s.tasks.Go(s.watch)
	s.tasks.Go(s.patrol)
	return s, nil
}

// Close completes the batches that are being written, and stops. All calls must have returned.
func (s *Server) Close() error {
	s.stop()
	s.tasks.Wait()
	s.library.Close()
	return s.catalog.Close()
}

const (
	watchTime = 30 * time.Second
	// restTime is how long work that no caller waits for is put off, so that more can join it.
	restTime = 10 * time.Minute
)

// watch starts the work that no call asks for.
func (s *Server) watch() {
	for ok := true; ok; ok = syncs.Sleep(s.ctx, watchTime) {
		s.library.Refresh(s.ctx)
		pools := make(map[string]bool)
		for _, c := range s.catalog.Cartridges() {
			pools[c.Pool] = true
			if s.isReadBackDue(c) {
				s.startReadBack(c)
			}
			// An operator takes a cartridge out to move its tab, so the next write tries again.
			if c.IsReadOnly && !s.has(c.Name) {
				s.note(c.Name, func(c *catalog.Cartridge) { c.IsReadOnly = false })
			}
		}
		for pool := range pools {
			s.writerOf(pool).askForBacklog(restTime)
		}
		s.library.Tidy(s.ctx)
	}
}

// lock waits until no other call works on a name.
func (s *Server) lock(ctx context.Context, name string) (unlock func(), _ error) {
	for own := make(chan struct{}); ; {
		s.mu.Lock()
		holder := cmp.Or(s.locks[name], own)
		s.locks[name] = holder
		s.mu.Unlock()
		if holder == own {
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.locks, name)
				close(own)
			}, nil
		}
		select {
		case <-holder:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// note changes the state of a cartridge for a task that has no caller to report to.
func (s *Server) note(name string, change func(*catalog.Cartridge)) {
	if err := s.catalog.Change(name, change); err != nil {
		s.log.Error("cannot record the state of a cartridge", "cartridge", name, "err", err)
	}
}

// OnAllDrives calls fn for as many names at once as there are drives, so other work gets its turn
// after each of them. It yields the indexes and the results in the order of the names.
func (s *Server) OnAllDrives(names []string, fn func(i int, name string) error) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		results, next := make([]chan error, len(names)), make(chan int, len(names))
		for i := range names {
			results[i] = make(chan error, 1)
			next <- i
		}
		close(next)
		var workers sync.WaitGroup
		defer workers.Wait()
		for range s.config.Drives {
			workers.Go(func() {
				for i := range next {
					results[i] <- fn(i, names[i])
				}
			})
		}
		for i, result := range results {
			if !yield(i, <-result) {
				return
			}
		}
	}
}
