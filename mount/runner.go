// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/base/stats"
	"scoutfs/cluster/server"
	"scoutfs/fence/arbiter"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/txn"
)

// serverRunner runs the server of this mount while the mount is the elected leader. It implements
// [quorum.Server]: Start and Stop return at once, and the agent is notified of every change of
// the state.
type serverRunner struct {
	m      *Mount
	fences *server.FenceTable
	rare   *stats.RateLog  // limits the log lines about servers that fail: the next election may follow at once
	counts server.Counters // shared by all servers that this mount runs

	lease      atomic.Pointer[leaderLease]        // belongs to the last started server
	damage     atomic.Pointer[error]              // the last error of a server that found damage
	failure    atomic.Pointer[error]              // the error that ended the last server, until the next one is up
	refusal    atomic.Pointer[error]              // see failOpen
	cancelOpen atomic.Pointer[context.CancelFunc] // ends the opening of the mount; nil once it is open

	resigned [format.QuorumSlots]atomic.Pointer[resignation] // the last one of each slot

	elects *format.Super               // has the slots that the agent uses; only for its goroutine
	slots  atomic.Pointer[serverSlots] // belongs to the last started server

	mu     sync.Mutex
	st     quorum.State       // guarded by mu
	cancel context.CancelFunc // ends the current run; guarded by mu
	srv    *server.Server     // nil unless Up or Stopping; guarded by mu
	check  func() error       // returns an error if the last started server may no longer write; guarded by mu
}

var _ quorum.Server = (*serverRunner)(nil)

func newServerRunner(m *Mount) *serverRunner {
	s := &serverRunner{m: m, elects: m.current(), rare: stats.NewRateLog(m.log)}
	s.fences = server.NewFenceTable(server.FenceOptions{
		Proof: m.fencing.knownDead, Fencer: localFencer{m}, Remedy: m.fencing.confirmCommand,
		Cluster: localFencer{m}, OnFenced: localFencer{m}.recordFenced, Stay: m.fencing.stays, Log: m.log,
	})
	return s
}

// State implements quorum.Server.
func (s *serverRunner) State() quorum.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.st
}

// Start implements quorum.Server. The server starts in the background, which takes as long as
// fencing of earlier leaders does.
func (s *serverRunner) Start(term format.Term) {
	ctx, cancel := context.WithCancel(context.Background())
	s.mu.Lock()
	s.st, s.cancel = quorum.Starting, cancel
	s.mu.Unlock()
	s.slots.Store(&serverSlots{s.elects, s.elects})
	s.m.loops.Go(func() { s.serveLoop(ctx, term) })
}

// Stop implements quorum.Server.
func (s *serverRunner) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.st == quorum.Starting || s.st == quorum.Up {
		s.st = quorum.Stopping
		s.cancel()
	}
}

// membersConfirm is [quorum.Options].OnConfirming.
func (s *serverRunner) membersConfirm(n int, serves bool) {
	f := s.m.fencing
	f.arbiter.Heard(f.now(), arbiter.Datagrams{Members: n, Serves: serves, Timeout: s.m.live.heartbeatTimeout()})
}

// change sets the state and notifies the agent.
func (s *serverRunner) change(st quorum.State, srv *server.Server) {
	s.mu.Lock()
	if st != quorum.Up || s.st == quorum.Starting {
		s.st = st
	}
	s.srv = srv
	s.mu.Unlock()
	if a := s.m.agent.Load(); a != nil {
		a.Kick()
	}
	if c := s.m.client.Load(); c != nil && st == quorum.Up {
		s.m.leaveOldServer()
		c.Kick()
	}
}

// leaderCheck returns the function that checks whether the server may write, or nil if no server
// runs. A server writes nothing before the function is set.
func (s *serverRunner) leaderCheck() func() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.srv == nil {
		return nil
	}
	return s.check
}

// serveLoop runs one leadership: it ends when the server was stopped or failed. The state becomes
// Down when all of the server's I/O has ended.
func (s *serverRunner) serveLoop(ctx context.Context, term format.Term) {
	defer s.change(quorum.Down, nil)
	stamps := s.m.newStampWriter(term)
	srv, err := s.start(ctx, term, stamps)
	if err != nil {
		if ctx.Err() != nil || errors.Is(err, quorum.ErrSuperseded) {
			s.reportLaterTerm(term, err)
		} else {
			s.startFailed(term, err)
		}
		return
	}
	s.failure.Store(nil)
	s.change(quorum.Up, srv)
	stamping, endStamps := context.WithCancel(s.m.ctx)
	s.m.loops.Go(func() { stamps.Run(stamping) })
	select {
	case <-ctx.Done():
		s.m.finishStamps(stamps, srv)
	case <-srv.Done():
		if err := srv.Err(); !errors.Is(err, quorum.ErrSuperseded) {
			s.rare.Error("end", "server ended by itself: fix the cause, and see scoutfs quorum-status",
				"term", term, "err", err)
			s.serverFailed(err)
		}
	}
	s.reportLaterTerm(term, srv.Err())
	s.mu.Lock()
	if s.st != quorum.Stuck {
		s.st = quorum.Stopping
	}
	s.mu.Unlock()
	endStamps()
	srv.Stop()
	select {
	case <-srv.Done():
	default: // the heartbeats of this member must not prevent an election meanwhile
		s.change(quorum.Stuck, srv)
		<-srv.Done()
	}
	stamps.Stop()
	s.m.lease.expire()
}

// reportLaterTerm logs if a later term has ended the leadership of term. Either the server has
// found that term on the device and failed with err, or the agent has learnt of it first and
// stopped the server. It is no fault, since two members can be elected within milliseconds.
func (s *serverRunner) reportLaterTerm(term format.Term, err error) {
	agent := s.m.agent.Load()
	agentKnows := agent != nil && agent.Status().Term > term
	if agentKnows || errors.Is(err, quorum.ErrSuperseded) {
		s.rare.Warn("superseded", "server stops because another member has a later term: "+
			"if that repeats, check the load and the network of this host", "term", term)
	}
}

// startFailed reports why a server did not start.
func (s *serverRunner) startFailed(term format.Term, err error) {
	s.rare.Error("start", "server did not start: another member may lead, and this one tries again later; "+
		"check the address and the devices of this host", "term", term, "err", err)
	s.serverFailed(err)
}

// resignation says that the leader of a term has lived at some time, and wanted to stop.
type resignation struct {
	term format.Term
	at   time.Time
}

func (s *serverRunner) noteResignation(slot int, term format.Term) {
	s.resigned[slot].Store(&resignation{term, time.Now()})
}

// resignedAt returns the zero time for a leader that has not resigned.
func (s *serverRunner) resignedAt(q quorum.Suspect) time.Time {
	if r := s.resigned[q.Slot].Load(); r != nil && r.term == q.Term {
		return r.at
	}
	return time.Time{}
}

// serverFailed records the error that ended a server.
func (s *serverRunner) serverFailed(err error) {
	if err != nil {
		s.failure.Store(&err)
	}
	s.recordDamage(err)
}

// recordDamage records err if it is damage of the volume. Damage ends a mount that is opening.
func (s *serverRunner) recordDamage(err error) {
	var corrupt *format.CorruptError
	var stale *format.StaleError // a server reads its own roots: no node has newer ones
	if !errors.As(err, &corrupt) && !errors.As(err, &stale) {
		return
	}
	s.damage.Store(&err)
	if cancel := s.cancelOpen.Load(); cancel != nil {
		(*cancel)()
	}
}

// failOpen makes a mount that is opening fail with err. It does nothing later.
func (s *serverRunner) failOpen(err error) {
	if cancel := s.cancelOpen.Load(); cancel != nil && s.m.client.Load().Term() == 0 {
		s.refusal.Store(&err)
		(*cancel)()
	}
}

// recordOpeningDamage is recordDamage while the mount is opening, and does nothing later.
func (s *serverRunner) recordOpeningDamage(err error) {
	if s.cancelOpen.Load() != nil {
		s.recordDamage(err)
	}
}

func (s *serverRunner) start(ctx context.Context, term format.Term, stamps *stamp.Writer) (*server.Server, error) {
	m := s.m
	lease := &leaderLease{now: m.lease.now, turn: make(chan struct{}, 1), read: func() error {
		return s.mayWrite(ctx, term)
	}}
	s.lease.Store(lease)
	s.mu.Lock()
	s.check = lease.check
	s.mu.Unlock()
	return server.Start(ctx, server.Options{
		Meta: m.dev.meta, Data: m.dev.data, Super: s.slots.Load().have, Rid: m.rid, Term: term,
		Listen: m.port.lend, Keys: m.keys, Cache: m.cache, Fences: s.fences, Counters: &s.counts,
		ResignedAt: s.resignedAt, Check: lease.check, MergeWait: m.live.mergeWait, LateTimeout: m.live.revokeTimeout,
		ForceMerge: m.status.triggers.forceFinalizeOurs.fire, SkipFinalize: m.status.triggers.reclaimSkipFinalize.fire,
		ForceRotate: m.status.triggers.forceLogRotate.fire, FillFreed: m.status.triggers.fillFreedList.fire,
		KeepaliveTimeout: milliseconds(m.o.TCPKeepaliveMS), OnError: s.recordOpeningDamage, Log: m.log,
		OnChange: stamps.NoteChange, SparseMeta: m.dev.sparseMeta(), Replay: txn.Replay,
		OnJoin: func() {
			stamps.NoteJoin()
			m.shareNamesWithNewMount()
		},
		AcceptSlots: s.acceptSlots,
	})
}

// running returns the server if it is up, otherwise nil.
func (s *serverRunner) running() *server.Server {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.srv
}

// clients is how many mounts the server of this mount knows. serving is false if it runs none.
func (s *serverRunner) clients() (n int, serving bool) {
	if srv := s.running(); srv != nil {
		return srv.Metrics().Mounts, true
	}
	return 0, false
}

// dump returns a function that prints the server's state, if a server runs.
func (s *serverRunner) dump(print func(*server.Server, io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		if srv := s.running(); srv != nil {
			return print(srv, w)
		}
		return nil
	}
}
