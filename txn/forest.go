// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// forest is the state that the server has published: the fs root and all log trees. Reads
// share a snapshot of it. A snapshot is valid for locks that were granted before the request
// for its roots, and until this mount's next commit. See
// doc/reference/semantics.md#reading-log-trees.
type forest struct {
	reader *btree.Reader
	fetch  chan struct{}            // a token: one request to the server at a time
	snap   atomic.Pointer[snapshot] // the newest one
	gen    atomic.Uint64            // greatest refresh generation of the locks that wanted to read
}

// snapshot is one state. It is immutable.
type snapshot struct {
	roots   format.NetRoots
	logs    []logTree
	barrier uint64 // itemCache.barrier before the roots were requested
	gen     uint64 // locks up to this refresh generation were granted before the request
	stale   int64  // reads with stale blocks before the request
}

// logTree is what a reader needs of a log trees item.
type logTree struct {
	root  format.BtreeRoot
	bloom format.BlockRef
}

// errBarrier is the error of a read that must be repeated with newer roots.
var errBarrier = errors.New("txn: a commit completed during a read")

func (f *forest) init(c *block.Cache) {
	f.reader = btree.NewReader(c)
	f.fetch = make(chan struct{}, 1)
}

// want makes sure that later snapshots are good for a lock of generation gen.
func (f *forest) want(gen uint64) {
	for {
		old := f.gen.Load()
		if gen <= old || f.gen.CompareAndSwap(old, gen) {
			return
		}
	}
}

// good returns the newest snapshot if it may be used for generation gen.
func (e *Engine) good(gen uint64) *snapshot {
	s := e.forest.snap.Load()
	if s == nil || s.gen < gen || s.barrier != e.cache.barrier.Load() {
		return nil
	}
	return s
}

// snapshot returns a snapshot that is good for generation gen.
func (e *Engine) snapshot(ctx context.Context, gen uint64) (*snapshot, error) {
	if s := e.good(gen); s != nil {
		return s, nil
	}
	f := &e.forest
	select {
	case f.fetch <- struct{}{}:
	case <-ctx.Done():
		return nil, e.over(ctx)
	case <-e.ctx.Done():
		return nil, e.over(ctx)
	}
	defer func() { <-f.fetch }()
	if s := e.good(gen); s != nil {
		return s, nil
	}
	s, err := e.ask(ctx)
	if err == nil {
		f.snap.Store(s)
	}
	return s, err
}

// ask gets a new snapshot from the server. The result has the roots also if
// reading the list of log trees fails.
func (e *Engine) ask(ctx context.Context) (*snapshot, error) {
	s := &snapshot{gen: e.forest.gen.Load(), stale: e.stats.StaleReads.Load(), barrier: e.cache.barrier.Load()}
	var err error
	if s.roots, err = e.o.Service.GetRoots(ctx); err != nil {
		return nil, cmp.Or(e.over(ctx), fmt.Errorf("txn: get roots: %w", err))
	}
	e.stats.Roots.Add(1)
	err = walkLogTrees(e.o.Cache, &s.roots.LogsRoot, func(lt *format.LogTrees) {
		if !lt.BloomRef.IsNull() {
			s.logs = append(s.logs, logTree{root: lt.ItemRoot, bloom: lt.BloomRef})
		}
	})
	if err != nil {
		return s, fmt.Errorf("txn: %w", err)
	}
	return s, nil
}

// walkLogTrees calls fn for all log trees items.
func walkLogTrees(c *block.Cache, logsRoot *format.BtreeRoot, fn func(*format.LogTrees)) error {
	to := format.KeyLogTrees(^format.Rid(0), ^uint64(0))
	err := btree.Walk(c, logsRoot, &format.Key{}, &to, func(it *btree.Item) error {
		lt, ok := format.Load[format.LogTrees](it.Val)
		if ok {
			fn(&lt)
		}
		return checkLoaded(c, logsRoot, it, ok)
	})
	if err != nil {
		return fmt.Errorf("read list of log trees: %w", err)
	}
	return nil
}

// withRoots calls read with a snapshot, and again with newer ones while blocks are stale. If
// a request after the stale read returns the same roots, the blocks are damaged: that is an
// error. Roots of an earlier request, which another task may have made, do not count.
// See doc/reference/format.md#block-references.
func (e *Engine) withRoots(get func() (*snapshot, error), read func(*snapshot) error) error {
	var stale *snapshot
	var since int64 // stale reads up to that of stale
	for {
		if e.dead.Load() {
			return syscall.ENOLINK
		}
		s, err := get()
		if err == nil {
			err = read(s)
		}
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errBarrier):
			continue
		case s == nil || !errors.Is(err, syscall.ESTALE):
			return err
		}
		seen := e.stats.StaleReads.Add(1)
		e.forest.snap.CompareAndSwap(s, nil)
		if stale != nil && s.stale >= since && stale.roots.FSRoot == s.roots.FSRoot &&
			stale.roots.LogsRoot == s.roots.LogsRoot {
			e.stats.CorruptReads.Add(1)
			return fmt.Errorf("%v, again with the same roots: %w", err, syscall.EIO)
		}
		stale, since = s, seen
	}
}

// load reads the forest around a key under a lock and adds what it finds to
// the cache. It blocks for the server and the device.
func (e *Engine) load(ctx context.Context, lk *lock.Lock, k pkey) error {
	if e.dead.Load() {
		return syscall.ENOLINK
	}
	e.stats.Misses.Add(1)
	m := newMerge(packKey(&lk.Start), packKey(&lk.End))
	defer m.free()
	key := k.unpack()
	gen := lk.RefreshGen()
	e.forest.want(gen)
	get := func() (*snapshot, error) { return e.snapshot(ctx, gen) }
	tries := 0
	var last *snapshot
	err := e.withRoots(get, func(s *snapshot) error {
		last = s
		if tries++; tries > 1 {
			e.cache.count.ItemReadPagesRetry.Add(1)
		}
		m.reset(packKey(&lk.Start), packKey(&lk.End))
		if err := e.readForest(s, &lk.Start, &key, isScan(ctx), m); err != nil {
			return fmt.Errorf("txn: read items at %v: %w", key, err)
		}
		start, end, items := m.result()
		if !e.cache.addRange(start, end, items, s.barrier) {
			return errBarrier
		}
		return nil
	})
	if last != nil && errors.Is(err, syscall.EIO) {
		e.findDamage(ctx, last, &lk.Start, &key)
	}
	return err
}

// readForest feeds the leaves of all trees that may have items of the lock.
func (e *Engine) readForest(s *snapshot, lockStart, key *format.Key, scan bool, m *merge) error {
	e.o.Cache.Events().ForestReadItems.Add(1)
	logs, err := e.matching(s, lockStart)
	if err != nil {
		return err
	}
	roots := append(make([]format.BtreeRoot, 0, 8), s.roots.FSRoot)
	for i := range logs {
		roots = append(roots, logs[i].root)
	}
	return m.read(e.forest.reader, roots, key, scan)
}

// isScan reports whether ctx belongs to an operation that lists a directory or walks an index.
func isScan(ctx context.Context) bool {
	s, ok := ctx.(interface{ IsScan() bool })
	return ok && s.IsScan()
}

// matching returns the log trees whose bloom filters have a lock's bits.
func (e *Engine) matching(s *snapshot, lockStart *format.Key) ([]logTree, error) {
	if len(s.logs) == 0 {
		return nil, nil
	}
	refs := make([]format.BlockRef, len(s.logs))
	for i := range s.logs {
		refs[i] = s.logs[i].bloom
	}
	blooms := make([]*block.Block, len(refs))
	if err := e.o.Cache.ReadBatch(refs, BloomKind, blooms); err != nil {
		return nil, fmt.Errorf("bloom blocks: %w", err)
	}
	defer release(blooms)
	var logs []logTree
	for i, b := range blooms {
		if bloomHas(b.Bytes(), lockStart) {
			logs = append(logs, s.logs[i])
		}
	}
	e.o.Cache.Events().ForestBloomPass.Add(uint64(len(logs)))
	e.o.Cache.Events().ForestBloomFail.Add(uint64(len(blooms) - len(logs)))
	return logs, nil
}

func release(blocks []*block.Block) {
	for _, b := range blocks {
		b.Release()
	}
}

// NextHint returns the smallest key that is not below *key in any tree, deleted
// or not, as the last commits left them; ENOENT if there is none. It needs no
// lock: the caller then reads under the lock of that key.
// See doc/reference/semantics.md#reading-log-trees.
func (e *Engine) NextHint(ctx context.Context, key *format.Key) (format.Key, error) {
	if e.dead.Load() {
		return format.Key{}, syscall.ENOLINK
	}
	e.o.Cache.Events().ForestRootsNextHint.Add(1)
	from := *key
	best, found := format.Key{}, false
	get := func() (*snapshot, error) { return e.ask(ctx) } // other mounts may have committed
	err := e.withRoots(get, func(s *snapshot) error {
		found = false
		trees := append([]logTree{{root: s.roots.FSRoot}}, s.logs...)
		for i := range trees {
			it, err := btree.Next(e.o.Cache, &trees[i].root, &from, nil)
			switch {
			case errors.Is(err, btree.ErrNotFound):
			case err != nil:
				return fmt.Errorf("txn: next hint at %v: %w", from, err)
			case !found || it.Key.Less(&best):
				best, found = it.Key, true
			}
		}
		return nil
	})
	if err == nil && !found {
		err = syscall.ENOENT
	}
	return best, err
}
