// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// A transaction writes intent records only with a permit, which lasts until it is committed or
// replayed. The super block has a mark for as long as there may be a permit. A new server that
// finds the mark takes each open transaction for one with a permit. See
// doc/reference/protocol.md#intent-log.
const (
	publishWait  = 2 * time.Second // how long after the first request for its commit a mount is late
	publishPause = time.Second     // the interval of those requests
)

// intentLogs has the permits.
type intentLogs struct {
	s *Server

	mu      sync.Mutex             // a leaf
	replays map[format.Rid]bool    // the mounts that can replay; guarded by mu
	permits map[format.Rid]*permit // new ones also need the lock of the store; guarded by mu
	refusal string                 // why the last permit was refused, as logged; guarded by mu
}

// permit is a transaction that may have records.
type permit struct {
	seq  uint64
	over chan struct{} // closed when the transaction is committed or replayed

	firstAsked, lastAsked time.Time // when the mount was asked to commit; the mutex of the permits guards them
}

func (l *intentLogs) init(s *Server) {
	l.s, l.replays, l.permits = s, make(map[format.Rid]bool), make(map[format.Rid]*permit)
}

// loadLocked gives a permit to each open transaction of a volume with the mark.
func (l *intentLogs) loadLocked() error {
	s := l.s
	switch {
	case s.store.Super().Marks == 0:
		return nil
	case s.o.Replay == nil:
		return errors.New("server: the volume may have intent records, which this server cannot replay")
	}
	return store.WalkLogTrees(s.cache, &s.store.Super().LogsRoot, func(lt *format.LogTrees) error {
		if _, isMounted := s.mounted[lt.Rid]; isMounted && lt.GetTransSeq > lt.CommitTransSeq {
			l.add(lt.Rid, lt.GetTransSeq)
		}
		return nil
	})
}

func (l *intentLogs) add(rid format.Rid, seq uint64) {
	l.settle(rid, seq-1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.permits[rid] == nil {
		l.permits[rid] = &permit{seq: seq, over: make(chan struct{})}
	}
}

// settle ends the permit of a mount whose transactions up to seq are durably committed.
func (l *intentLogs) settle(rid format.Rid, seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.permits[rid]
	if p != nil && p.seq <= seq {
		close(p.over)
		delete(l.permits, rid)
	}
}

func (l *intentLogs) snapshot() map[format.Rid]*permit {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.permits)
}

// greeted is [rpc.ServerOptions].OnFlags.
func (l *intentLogs) greeted(rid format.Rid, flags uint64) {
	l.setReplays(rid, flags&format.NetGreetingReplays != 0)
}

func (l *intentLogs) setReplays(rid format.Rid, replays bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if replays {
		l.replays[rid] = true
	} else {
		delete(l.replays, rid)
	}
}

// handle takes an INTENTS request. It is called in the order of arrival, and does not block.
func (l *intentLogs) handle(
	ctx context.Context, rid format.Rid, _ uint64, r rpc.IntentsRequest, reply func(uint64, error),
) {
	switch r.Op {
	case format.IntentsPermit:
		l.s.wg.Go(func() { reply(uint64(boolInt(l.grant(ctx, rid, r.Seq))), nil) })
	case format.IntentsPublish, format.IntentsPublishAll:
		l.s.wg.Go(func() { reply(0, l.publish(r.Op == format.IntentsPublishAll)) })
	case format.IntentsWithdraw:
		l.setReplays(rid, false)
		l.s.wg.Go(func() { reply(0, l.unmark()) })
	case format.IntentsRejoin:
		l.setReplays(rid, true)
		reply(0, nil)
	default:
		reply(0, syscall.EINVAL)
	}
}

// grant reports whether a transaction has got a permit. The first one costs a commit for the mark.
func (l *intentLogs) grant(ctx context.Context, rid format.Rid, seq uint64) bool {
	st := l.s.store
	st.Lock()
	isMarked := st.Super().Marks != 0 && st.Written().Marks != 0
	err := l.checkLocked(rid, seq)
	if err == nil && isMarked {
		l.add(rid, seq)
	}
	st.Unlock()
	if err == nil && !isMarked {
		err = l.mark(ctx, rid, seq)
	}
	l.logRefusal(err)
	return err == nil
}

func (l *intentLogs) mark(ctx context.Context, rid format.Rid, seq uint64) error {
	// A member of an older release must be able to come back after a crash or a reboot.
	super := l.s.store.Written()
	for _, m := range clusterkey.BlocksOf(l.s.o.Meta, super).Members(&super.Quorum) {
		if m.Rid != 0 && !m.Replays {
			return refusal(fmt.Sprintf("an older program was the last to use quorum slot %d", m.Slot))
		}
	}
	return l.s.store.Update(ctx, func(h *store.Hold) error {
		if err := l.checkLocked(rid, seq); err != nil {
			return err
		}
		h.Super().Marks = format.MarkIntents
		l.add(rid, seq)
		return nil
	})
}

// refusal is a lasting reason why the volume cannot have records.
type refusal string

func (r refusal) Error() string { return string(r) }

// checkLocked returns nil if a transaction may get a permit.
func (l *intentLogs) checkLocked(rid format.Rid, seq uint64) error {
	s := l.s
	if !l.hasKey() {
		return refusal("the volume has no cluster key")
	}
	if err := l.checkMountsLocked(); err != nil {
		return err
	}
	lt, _, err := store.LastLogTrees(s.cache, &s.store.Super().LogsRoot, rid)
	isOpen := lt.GetTransSeq == seq && lt.CommitTransSeq < seq
	if err == nil && (!isOpen || s.logs.ended[rid]) {
		return notMounted(rid)
	}
	return err
}

// hasKey reports whether only programs with the cluster key can join. Others include the original,
// which must be able to come at any time. A server without a ring has only mounts of its process.
func (l *intentLogs) hasKey() bool {
	return l.s.o.Keys == nil || l.s.o.Keys.State().Mode().IsEnforced()
}

func (l *intentLogs) checkMountsLocked() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for rid := range l.s.mounted {
		if !l.replays[rid] {
			return refusal("a mount is older, is being upgraded, or has not come back yet")
		}
	}
	return nil
}

// logRefusal logs when permits end or begin again.
func (l *intentLogs) logRefusal(err error) {
	why, isRefusal := errors.AsType[refusal](err)
	l.mu.Lock()
	isNew := l.refusal != string(why) && (isRefusal || err == nil)
	if isNew {
		l.refusal = string(why)
	}
	l.mu.Unlock()
	switch {
	case isNew && isRefusal:
		l.s.o.Log.Info("mounts cannot use the intent log, so each fsync is a whole commit", "reason", string(why))
	case isNew:
		l.s.o.Log.Info("mounts use the intent log")
	}
}

// publish returns when the transactions that have a permit now are committed or replayed. Unless
// isPatient, it does not wait for mounts that are late. It fails only if the server stops.
func (l *intentLogs) publish(isPatient bool) error {
	for waiting := l.snapshot(); len(waiting) > 0; {
		var next *permit
		pause := publishPause
		for rid, p := range waiting {
			left := l.ask(rid, p)
			if syncs.IsClosed(p.over) || !isPatient && left <= 0 {
				delete(waiting, rid)
				continue
			}
			next = p
			if !isPatient {
				pause = min(pause, left)
			}
		}
		if next == nil {
			break
		}
		select {
		case <-next.over:
		case <-time.After(pause):
		case <-l.s.ctx.Done():
			return errStopped
		}
	}
	return nil
}

// ask asks a mount to commit, unless that was just done. It returns the time until the mount is
// late. A mount without a connection to this server is late at once.
func (l *intentLogs) ask(rid format.Rid, p *permit) (left time.Duration) {
	now := time.Now()
	l.mu.Lock()
	isDue := now.Sub(p.lastAsked) >= publishPause && !syncs.IsClosed(p.over)
	if p.firstAsked.IsZero() {
		p.firstAsked = now
	}
	if isDue {
		p.lastAsked = now
	}
	left = publishWait - now.Sub(p.firstAsked)
	l.mu.Unlock()
	if isDue && l.s.logs.askCommit(rid) != nil {
		return 0
	}
	return left
}

// unmark ends all permits and clears the mark. The caller has seen to it that checkLocked fails.
func (l *intentLogs) unmark() error {
	st := l.s.store
	st.Lock()
	isMarked := st.Super().Marks != 0 || st.Written().Marks != 0
	st.Unlock()
	if !isMarked {
		return nil
	}
	if err := l.publish(true); err != nil {
		return err
	}
	return st.Update(l.s.ctx, func(h *store.Hold) error {
		if len(l.snapshot()) > 0 { // the mount has given its upgrade up, and waits for no answer
			return fmt.Errorf("server: a transaction has got a new permit: %w", syscall.EIO)
		}
		h.Super().Marks = 0
		return nil
	})
}

// forgetLocked follows the removal of a mount's item. It clears the mark of a volume that will get
// no more permits, so that any program can mount it.
func (l *intentLogs) forgetLocked(h *store.Hold, rid format.Rid) {
	l.setReplays(rid, false)
	isOver := len(l.s.mounted) == 0 || !l.hasKey()
	if isOver && len(l.snapshot()) == 0 {
		h.Super().Marks = 0
	}
}

// replay commits what the records of mounts have made durable. These mounts write nothing any more.
func (l *intentLogs) replay(ctx context.Context, rids []format.Rid) error {
	for _, rid := range rids {
		if l.snapshot()[rid] == nil {
			continue
		}
		if err := l.replayMount(ctx, rid); err != nil {
			return fmt.Errorf("server: replay its intent records (if that repeats, run scoutfs check): %w", err)
		}
		l.settle(rid, ^uint64(0))
	}
	return nil
}

func (l *intentLogs) replayMount(ctx context.Context, rid format.Rid) error {
	s := l.s
	var lt format.LogTrees
	// The replay uses the same free blocks as a commit of the mount, whose request may still be on
	// its way. That commit is durable after this update, or else it is refused.
	err := s.store.Update(ctx, func(h *store.Hold) (err error) {
		s.logs.ended[rid] = true
		lt, _, err = h.LastLogTrees(rid)
		return err
	})
	if err != nil {
		return err
	}
	records, lost, err := s.o.Replay(s.cache, s.o.Data, &lt)
	if lost > 0 {
		s.o.Log.Error("an intent record of a dead mount is damaged, so what that mount has synced in its last second "+
			"is lost: check the metadata device", "rid", text.Hex16(rid), "later_records", lost)
	}
	if err != nil || records == 0 {
		return err
	}
	err = s.store.Update(ctx, func(h *store.Hold) error { return s.logs.record(h, rid, &lt, s.logs.srchRotated) })
	if err == nil {
		s.o.Counters.live.ServerReplayedRecords.Add(uint64(records))
		s.o.Log.Info("intent records of a dead mount are replayed", "rid", text.Hex16(rid), "records", records)
	}
	return err
}
