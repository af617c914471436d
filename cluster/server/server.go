// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/stats"
	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/btree"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/quorum"
)

// Server is a running server. All methods are safe for concurrent use.
type Server struct {
	o     Options
	rare  *stats.RateLog // what is repeated while something is wrong
	cache *block.Cache
	store *store.Store
	far   *farspare.Writer // set by serve

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup // all goroutines
	failed atomic.Pointer[error]
	ending atomic.Bool   // Stop runs, or has ended
	done   chan struct{} // closed when all has ended

	mounted map[format.Rid]format.MountedClient // guarded by the store; the items of the tree MountedClients

	members *members // the same mounts, and what each is doing
	count   counts
	failing time.Time // the start of a series of failed commits, or zero; only committed uses it

	fileLocks fileLocks
	pins      pinTable
	checks    messages.CheckBoard
	slotTurn  chan struct{} // a semaphore that is held while a request changes the slots

	locks   lockService
	sizes   sizeRelay
	opens   openMap
	volume  volume
	compact compactor
	merge   merger
	space   space
	trim    trimmer
	logs    logTrees
	late    lateMounts
	keys    keyChanger
	intents intentLogs
	up      chan struct{} // closed when all loops run and rpc is set
	rpc     *rpc.Server   // see net
}

// Start runs a server: it waits until earlier leaders are fenced, reads the volume and begins to
// serve. Without [FenceOptions.Stay] it waits at most 15 seconds for a fence. ctx only bounds
// Start. The server runs until Stop, or until it fails, which Done tells. See
// doc/reference/protocol.md#server-start.
func Start(ctx context.Context, o Options) (*Server, error) {
	s := newServer(o)
	if err := s.prepare(ctx); err != nil {
		s.cancel()
		s.wg.Wait()
		s.o.Fences.clear()
		if s.o.Listener != nil {
			_ = s.o.Listener.Close()
		}
		return nil, err
	}
	s.serve()
	s.o.Log.Info("server is up", "term", s.o.Term, "seq", s.store.Seq(), "recovering", len(s.members.unrecovered()))
	return s, nil
}

// prepare does what must succeed before any mount is served.
func (s *Server) prepare(ctx context.Context) error {
	if err := s.fenceLeaders(ctx); err != nil {
		if !errors.Is(err, context.Canceled) {
			s.o.Counters.live.QuorumFenceError.Add(1)
		}
		return err
	}
	if err := s.keys.load(s); err != nil {
		return err
	}
	if s.o.Listener == nil && s.o.Listen != nil {
		l, err := s.o.Listen()
		if err != nil {
			return fmt.Errorf("server: listen: %w", err)
		}
		s.o.Listener = l
	}
	return s.load()
}

func newServer(o Options) *Server {
	o = o.withDefaults()
	s := &Server{
		o: o, rare: stats.NewRateLog(o.Log), cache: o.Cache, done: make(chan struct{}), up: make(chan struct{}),
		mounted: make(map[format.Rid]format.MountedClient), slotTurn: make(chan struct{}, 1),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.store = store.New(store.Options{
		Meta: o.Meta, Cache: o.Cache, Fsid: o.Super.Hdr.Fsid, Counters: &o.Counters.store, Check: o.Check,
		FillFreed: o.FillFreed, Reserve: s.space.reserved, OnBroken: s.fail, OnCommit: s.committed,
		OnTorn: func() {
			o.Log.Warn("a power cut has torn the last write of the super block: the server has written it again " +
				"from its spare, and no action is needed")
		},
		OnUnfinished: func() {
			o.Log.Warn("the last commit has reached a spare but not the super block, and is dropped: after a crash " +
				"no action is needed, and otherwise the metadata device has lost a write and must be checked")
		},
		OnSuper: func(sup *format.Super) { s.far.Offer(sup, false) },
	})
	s.members = &o.Fences.members
	s.members.init(o.Rid, votesNeeded(o.Super))
	s.initParts()
	s.locks.init(s)
	s.fileLocks.init()
	s.opens.init(s)
	s.late.init(s)
	s.intents.init(s)
	return s
}

// initParts connects the parts that work on the store with what they have to know of mounts.
func (s *Server) initParts() {
	askCommit := func(rid format.Rid) error {
		s.logs.noteAsked(rid)
		return rpc.MountSyncLogTrees.Send(s.net(), rid, rpc.Empty{}, func(rpc.Empty, error) {})
	}
	s.volume.store, s.volume.meta, s.volume.data = s.store, s.o.Meta, s.o.Data
	s.compact = compactor{store: s.store, log: s.o.Log, mayWrite: s.checkWriterLocked}
	s.merge = merger{
		store: s.store, ctx: s.ctx, log: s.o.Log, mayWrite: s.checkWriterLocked,
		ended: &s.o.Counters.live.LogMergeComplete,
	}
	s.merge.freeing.init()
	s.space = space{
		store: s.store, ctx: s.ctx, timeout: s.o.ShareWait, leaving: s.members.leaving, askCommit: askCommit,
		mounted: s.mounted, served: make(chan struct{}, 1),
	}
	s.trim = trimmer{
		store: s.store, space: &s.space, data: s.o.Data, rare: s.rare, turn: make(chan struct{}, 1),
		silent: make(map[format.Rid]uint64),
	}
	s.logs = logTrees{
		onChange: s.o.OnChange,
		store:    s.store, space: &s.space, merge: &s.merge, ctx: s.ctx, log: s.o.Log, rare: s.rare, mounted: s.mounted,
		counters: s.o.Counters, mergeWait: s.o.MergeWait, mergeForced: s.o.ForceMerge, rotateForced: s.o.ForceRotate,
		checkMounted: s.checkMountedLocked, askCommit: askCommit,
		onDurable: s.intents.settle, ended: make(map[format.Rid]bool),
		away: func(rid format.Rid) bool {
			return s.members.state(rid) == membership.Returning || query(s.members, rid, (*membership.Table).Reclaiming)
		},
		reclaims: func() bool { return len(s.members.unrecovered()) > 0 || len(s.o.Fences.List()) > 0 },
	}
}

// notMounted is the error for a mount that was reclaimed: it must not write any more.
func notMounted(rid format.Rid) error {
	return fmt.Errorf("server: mount %s is not known: %w", text.Hex16(rid), syscall.ENOLINK)
}

func (s *Server) checkMountedLocked(rid format.Rid) error {
	if _, ok := s.mounted[rid]; !ok {
		return notMounted(rid)
	}
	return nil
}

// checkWriterLocked returns an error unless a mount may get blocks for work in the
// background. A mount that never had a transaction must not have any, since it is reclaimed
// without a fence when it disconnects. One that is leaving would keep them.
func (s *Server) checkWriterLocked(h *store.Hold, rid format.Rid) error {
	_, exists, err := h.LastLogTrees(rid)
	if err != nil {
		return err
	}
	if !exists || s.members.leaving(rid) {
		return notMounted(rid)
	}
	return s.checkMountedLocked(rid)
}

// load reads the volume. See doc/reference/protocol.md#server-start.
func (s *Server) load() error {
	if err := s.store.Load(); err != nil {
		return err
	}
	if err := s.checkSlots(); err != nil {
		s.store.Close()
		return err
	}
	s.store.Lock()
	err := s.loadMountedLocked()
	if err == nil {
		err = s.intents.loadLocked()
	}
	s.store.Unlock()
	if err != nil {
		s.store.Close()
		return fmt.Errorf("server: read mounted clients: %w", err)
	}
	s.startRecovery()
	return nil
}

func (s *Server) loadMountedLocked() error {
	from, to := format.KeyMountedClient(0), format.KeyMountedClient(^format.Rid(0))
	return btree.Walk(s.cache, &s.store.Super().MountedClients, &from, &to, func(it *btree.Item) error {
		mc, err := store.Value[format.MountedClient](s.cache, it)
		if err != nil {
			return err
		}
		s.putMountedLocked(format.Rid(it.Key.First), mc)
		return nil
	})
}

// serve starts all that runs in the background.
func (s *Server) serve() {
	s.far = farspare.StartWriter(s.o.Data, s.keys.isOn, func(err error) {
		isShutOff := errors.Is(err, syscall.ENOLINK) && s.ctx.Err() != nil // a forced unmount does that
		if isShutOff || errors.Is(err, quorum.ErrSuperseded) {
			return
		}
		s.rare.Warn("far", "the spare super block on the data device lacks commits: check that device "+
			"(dmesg, multipath -ll)", "err", err)
	})
	if s.o.SparseMeta != nil {
		loaded := s.store.Written()
		s.wg.Go(func() { s.punchLoop(loaded) })
	}
	s.wg.Go(s.store.Run)
	s.wg.Go(s.reclaimLoop)
	s.wg.Go(s.departureLoop)
	s.wg.Go(s.proofLoop)
	s.wg.Go(s.merge.freeLoop)
	s.wg.Go(s.probeLoop)
	s.wg.Go(s.silenceLoop)
	s.wg.Go(s.late.watchLoop)
	s.wg.Go(s.keys.changeLoop)
	term := max(uint64(s.o.Term), 1) // in a greeting 0 stands for no server
	s.rpc = rpc.NewServer(rpc.ServerOptions{
		Listener: s.o.Listener, Fsid: s.o.Super.Hdr.Fsid, FmtVers: uint64(s.o.Super.FmtVers), Term: term,
		Handle: s.table(), OnGreeting: s.greet, OnAttach: s.attach, OnFail: s.fail, OnFlags: s.intents.greeted,
		OnLink: s.linkChanged, OnLost: s.reconnectExpired, OnBack: s.responded, Keys: s.o.Keys,
		ReconnectWindow: s.o.ReconnectWindow, KeepaliveTimeout: s.o.KeepaliveTimeout, Log: s.o.Log,
	})
	close(s.up)
}

// net is the side that talks to mounts. It calls back
// as soon as it is made, so all code but serve has to use this method.
func (s *Server) net() *rpc.Server {
	<-s.up
	return s.rpc
}

// errStopped says that the server is stopping. It matches ESHUTDOWN.
var errStopped = store.ErrStopped

// committed is called after each commit.
func (s *Server) committed(err error) {
	switch {
	case errors.Is(err, quorum.ErrSuperseded): // the device may have found that out before the store
		s.fail(err)
	case !deviceFailed(err):
		s.failing = time.Time{}
	case s.failing.IsZero():
		s.failing = time.Now()
	case time.Since(s.failing) >= deviceTimeout:
		s.stepDown(err)
	}
	if err == nil {
		s.count.commits.Add(1)
		return
	}
	s.count.commitErrors.Add(1)
	isExplained := errors.Is(err, quorum.ErrSuperseded) || errors.Is(err, block.ErrShut)
	if !isExplained {
		s.rare.Error("commit", "server commit failed: check the devices (dmesg, multipath -ll)", "err", err)
	}
}

// deviceFailed reports whether a device failed, and not what is on it.
func deviceFailed(err error) bool {
	var corrupt *format.CorruptError
	var stale *format.StaleError
	return errors.Is(err, syscall.EIO) && !errors.As(err, &corrupt) && !errors.As(err, &stale)
}

// stepDown stops a server whose commits fail, if other members can serve: their devices may work.
func (s *Server) stepDown(err error) {
	if len(queryAll(s.members, (*membership.Table).Members)) > 1 {
		s.fail(fmt.Errorf("server: no commit for %v, another member has to serve: %w", deviceTimeout, err))
	}
}

// Done is closed when the server has ended, by Stop or because it failed.
func (s *Server) Done() <-chan struct{} { return s.done }

// Err is why the server failed, nil if it did not.
func (s *Server) Err() error {
	if err := s.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// fail stops the server because of err. It does not wait.
func (s *Server) fail(err error) {
	if errors.Is(err, errStopped) || s.ctx.Err() != nil {
		return
	}
	if !s.failed.CompareAndSwap(nil, &err) {
		return
	}
	if !errors.Is(err, quorum.ErrSuperseded) { // the mount reports a later term, however it learns of it
		s.o.Log.Error("server fails and a new leader is elected: fix the cause, and see scoutfs quorum-status",
			"err", err)
	}
	go s.Stop()
}

// Stop ends the server and waits until it will write nothing any more. What was not committed is
// dropped. It is idempotent. See doc/reference/protocol.md#server-stop.
//
// Stop does not wait while a device reports a hang, see [block.Staller]. Writes of the server can
// then still reach the metadata device, until Done is closed.
func (s *Server) Stop() {
	if !s.ending.Swap(true) {
		s.cancel()
		s.store.Shut()
		go s.drain()
	}
	for {
		select {
		case <-s.done:
			return
		case <-time.After(stopPoll):
		}
		if max(block.Stalled(s.o.Meta), block.Stalled(s.o.Data)) >= stopStall {
			return
		}
	}
}

// drain closes the connections, and waits for all work on the metadata device.
func (s *Server) drain() {
	s.net().Close()
	s.wg.Wait()
	s.store.Close()
	if s.Err() == nil && s.count.commits.Load() > 0 {
		s.far.Offer(s.store.Written(), true)
	}
	s.far.Close()
	s.o.Fences.clear()
	s.o.Log.Info("server is down", "term", s.o.Term)
	close(s.done)
}

// Fences is the table of fence requests.
func (s *Server) Fences() *FenceTable { return s.o.Fences }

// Super is the last super block that was written. It must not be changed.
func (s *Server) Super() *format.Super { return s.store.Written() }

// Seq is the last sequence number that was handed out.
func (s *Server) Seq() uint64 { return s.store.Seq() }

// malformed reports whether a request to a mount ended with a response of the wrong length.
func malformed(err error) bool { return errors.Is(err, syscall.EMSGSIZE) }

// disconnect breaks the connection of a mount that was fenced.
func (s *Server) disconnect(rid format.Rid) {
	s.net().Disconnect(rid)
}

// DumpConnections writes a line for each mount's connection, for the status
// tree.
func (s *Server) DumpConnections(w io.Writer) error {
	return s.net().DumpConnections(w)
}

// DumpMessages writes a line for each message that waits, for the status tree.
func (s *Server) DumpMessages(w io.Writer) error {
	return s.net().DumpMessages(w)
}
