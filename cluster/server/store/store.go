// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package store has what the server of a volume writes: the super block, the trees
// that belong to no mount, and the lists of free metadata blocks. It knows no mounts,
// messages or locks of files.
//
//	Update: enter a commit -> change trees with a Hold -> leave, wait
//	commit: refill and drain the other pair of lists -> write blocks -> flush
//	   -> write super -> flush -> publish -> all Updates return -> swap the pairs
//
// A commit that fails gives its error to all Updates that wait for it. Their changes
// stay in memory and go out with the next commit, so an error means that the outcome
// is not known. A change that cannot leave the trees consistent ends all commits, and
// the next server starts from the last super block.
//
// CommitJointly is a commit for a single change, which also writes the blocks of its caller.
//
// Lock order: the Store (held over reads of metadata blocks, and by a commit over its
// writes), then committer.mu.
package store

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"scoutfs/alloc"
	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/format"
)

// ErrStopped says that there are no more commits. It matches ESHUTDOWN.
var ErrStopped = fmt.Errorf("server: stopping: %w", syscall.ESHUTDOWN)

// Options say what a Store writes, and which hooks its commits call. All but the hooks
// are required.
type Options struct {
	Meta     block.Device
	Cache    *block.Cache // caches the blocks of Meta
	Fsid     uint64       // identifies the volume that is expected on Meta
	Counters *Counters

	// Check is called before the blocks and before the super block of each commit are
	// written. An error ends all commits. It may block the first time.
	Check func() error
	// Reserve is how many metadata blocks must be free for all mounts to continue. It is
	// called with the Store locked.
	Reserve func() uint64
	// OnCommit is called after each commit, before the Updates that wait for it return.
	OnCommit func(err error)
	// OnBroken is called with the Store locked when there can be no more commits. It must
	// not block.
	OnBroken func(err error)
	// OnTorn is called when the first commit has replaced a torn super block by its spare.
	OnTorn func()
	// OnUnfinished is called by Load if the last write of the super block has reached only a spare.
	OnUnfinished func()
	// OnSuper is called with the Store locked, right before a super block is written. The blocks
	// that it refers to are durable. It must not block, nor keep the pointer.
	OnSuper func(*format.Super)
	// FillFreed is a trigger of tests: it reports whether to fill the heads of both lists
	// of freed metadata blocks now.
	FillFreed func() bool
}

func (o Options) withDefaults() Options {
	if o.Check == nil {
		o.Check = func() error { return nil }
	}
	if o.Reserve == nil {
		o.Reserve = func() uint64 { return 0 }
	}
	if o.OnCommit == nil {
		o.OnCommit = func(error) {}
	}
	if o.OnBroken == nil {
		o.OnBroken = func(error) {}
	}
	if o.OnTorn == nil {
		o.OnTorn = func() {}
	}
	if o.OnUnfinished == nil {
		o.OnUnfinished = func() {}
	}
	if o.OnSuper == nil {
		o.OnSuper = func(*format.Super) {}
	}
	if o.FillFreed == nil {
		o.FillFreed = func() bool { return false }
	}
	return o
}

// Counters only grow. The zero value is ready. Package server explains the fields, which have the
// same names in its snapshot.
type Counters struct {
	ServerCommitHold, ServerCommitQueue, ServerCommitWorker atomic.Uint64
	AllocAllocMeta, AllocFreeMeta, AllocMove                atomic.Uint64
	AllocFreedFill, AllocListAvailLo, AllocListFreedHi      atomic.Uint64
}

// Store is the server's part of a volume. All methods are safe for concurrent use.
type Store struct {
	o       Options
	cache   *block.Cache
	commits *committer
	seq     atomic.Uint64                // the last sequence number that was handed out
	written atomic.Pointer[format.Super] // the last super block that was written; never changed

	mu     syncs.Mutex
	super  format.Super      // what the next commit writes; guarded by mu
	writer *block.Writer     // guarded by mu
	pair   *alloc.Pair       // guarded by mu
	active int               // index of the pair's lists in super; guarded by mu
	source int               // index in super.MetaAlloc of the tree to allocate from; guarded by mu
	toFill int               // lists of freed blocks that Options.FillFreed still fills; guarded by mu
	spares block.SpareKeeper // guarded by mu
	torn   bool              // the device has a torn super block; guarded by mu
	broken error             // why there are no more commits; guarded by mu

	pins    []*Pin          // guarded by mu
	drained bool            // the trees may have blocks that written still uses; guarded by mu
	spent   bool            // pins hold all blocks of the tree to allocate from; guarded by mu
	cursors [2]format.Blkno // where the search for unheld blocks continues in each tree; guarded by mu
}

// New returns a Store that has read nothing yet. Call Load before anything else.
func New(o Options) *Store {
	o = o.withDefaults()
	return &Store{o: o, cache: o.Cache, commits: newCommitter(o.Counters)}
}

// Load reads the super block, and sets the sequence number to the greatest one in use.
func (s *Store) Load() error {
	sup, err := block.ReadSuper(s.o.Meta)
	if err != nil {
		return fmt.Errorf("server: %w", err)
	}
	if sup.Hdr.Fsid != s.o.Fsid {
		return fmt.Errorf("server: super has fsid %016x, mounted was %016x", sup.Hdr.Fsid, s.o.Fsid)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.loadSparesLocked(sup); err != nil {
		return err
	}
	s.super = *sup
	s.written.Store(sup)
	s.seq.Store(sup.Seq)
	err = WalkLogTrees(s.cache, &sup.LogsRoot, func(lt *format.LogTrees) error {
		s.RaiseSeq(lt.MaxItemSeq)
		return nil
	})
	if err != nil {
		return fmt.Errorf("server: read log trees: %w", err)
	}
	if sup.ServerMetaAvail[1].TotalNr > sup.ServerMetaAvail[0].TotalNr {
		s.active = 1
	}
	if sup.MetaAlloc[1].TotalLen > sup.MetaAlloc[0].TotalLen {
		s.source = 1
	}
	s.writer = s.cache.NewWriter()
	s.pair = alloc.NewPair(s.cache, s.writer, sup.ServerMetaAvail[s.active], sup.ServerMetaFreed[s.active])
	if s.roomLocked().least() < 2*HoldBudget {
		// The first block may be used up with others behind it. Without any
		// block the commits that follow turn to the other list.
		if err := s.pair.Prepare(); err != nil && !errors.Is(err, alloc.ErrNoSpace) {
			return err
		}
	}
	s.commits.now = s.roomLocked()
	return nil
}

// Shut admits no more changes: Update fails with ErrStopped, and Run returns when the last
// change has left.
func (s *Store) Shut() { s.commits.shut(ErrStopped) }

// Close drops what was not committed. Run must have returned.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken == nil {
		s.broken = ErrStopped
	}
	s.pair.Close()
	s.writer.Discard()
}

// Lock keeps changes and commits out until Unlock. What a caller guards with it, changes
// with the trees.
func (s *Store) Lock() { s.mu.Lock() }

// Unlock ends Lock.
func (s *Store) Unlock() { s.mu.Unlock() }

// Cache is the cache of metadata blocks.
func (s *Store) Cache() *block.Cache { return s.cache }

// Super is the super block that the next commit writes. It may only be used by a change, or
// with the Store locked.
func (s *Store) Super() *format.Super { return &s.super }

// Written is the last super block that was written. It must not be changed.
func (s *Store) Written() *format.Super { return s.written.Load() }

// Seq is the last sequence number that was handed out.
func (s *Store) Seq() uint64 { return s.seq.Load() }

// NextSeq takes the next sequence number. It is durable with the next commit.
func (s *Store) NextSeq() uint64 { return s.seq.Add(1) }

// RaiseSeq makes sure that the next sequence number is greater than n.
func (s *Store) RaiseSeq(n uint64) {
	for old := s.seq.Load(); old < n && !s.seq.CompareAndSwap(old, n); old = s.seq.Load() {
	}
}
