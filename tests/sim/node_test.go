// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/txn"
	"scoutfs/volume"
)

// Sizes in bytes. The metadata device is so small that transactions soon get blocks
// that were freed, and just so large that there are some for merges of log trees.
const (
	metaSize  = 1200 << 20
	largeMeta = 6 << 30 // a mount is not low on metadata
	dataSize  = 24 << 30
	spareSize = 64 << 20 // of each device, which the volume does not use before it is resized
	cacheSize = 16 << 20
)

var root = &volume.Caller{}

// logWriter sends the lines of a node to the test.
type logWriter struct{ t testing.TB }

func (w logWriter) Write(b []byte) (int, error) {
	w.t.Logf("%s", b)
	return len(b), nil
}

// disks are the two devices of a volume.
type disks [2]block.Device

const (
	metaDisk = iota
	dataDisk
)

// newDisks returns a new volume with so much space for data.
func newDisks(t testing.TB, data int64) (d [2]*simdisk.Disk) { return newDisksOf(t, metaSize, data) }

func newDisksOf(t testing.TB, meta uint64, data int64) (d [2]*simdisk.Disk) {
	t.Helper()
	d[metaDisk] = simdisk.New(int64(meta)+spareSize, simdisk.Options{Name: "meta"})
	d[dataDisk] = simdisk.New(data+spareSize, simdisk.Options{Name: "data"})
	_, err := mkfs.Format(d[metaDisk], d[dataDisk], mkfs.Options{
		Slots: map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:12345")}, AllowSmall: true, Force: true,
		MaxMetaSize: meta, MaxDataSize: uint64(data), Fsid: 0x5c07f5, UUID: [16]byte{1},
		Time: time.Unix(1_000_000_000, 0),
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// node is a server and a mount of it in this process.
type node struct {
	testvolume.Stack
	d     disks
	log   *slog.Logger
	super *format.Super
	rid   format.Rid
	srv   *server.Server
	net   *testcluster.Cluster

	merge  atomic.Bool     // a log merge is to start with the next transaction
	count  server.Counters // of merges, above all
	guests []*node         // further mounts of the server, which end with it
	work   *mergeWork      // of all mounts of the server
	rest   atomic.Bool     // the mount does not open its next transaction
	killed atomic.Bool     // its server must not reclaim the guests whose connections break
	items  int64           // bytes of cached items; half of them may be dirty

	ended <-chan struct{} // see endWith

	leads   bool         // it is no guest
	commits atomic.Int64 // that could be joint ones
}

// mergeWork is what mounts have in hand of a log merge.
type mergeWork struct {
	held atomic.Int64 // pieces
	keep atomic.Bool  // they are not given back
}

// startNode starts a node on disks that hold a volume, and mounts it. rng gives the node what
// would be random.
func startNode(t testing.TB, d disks, rng *rand.Rand) (*node, error) {
	n, err := startServer(t, d, rng)
	if err != nil {
		return nil, err
	}
	if err := n.mount(rng); err != nil {
		n.kill()
		return nil, errors.Join(err, n.srv.Err())
	}
	return n, nil
}

// startServer starts a node that has not mounted the volume yet. Mounts that the volume
// still knows are dead: they are fenced and reclaimed as soon as they are found.
func startServer(t testing.TB, d disks, rng *rand.Rand) (*node, error) {
	n := &node{d: d, rid: format.Rid(rng.Uint64() | 1), work: &mergeWork{}, items: 1 << 20, leads: true}
	n.log = slog.New(slog.NewTextHandler(logWriter{t}, &slog.HandlerOptions{Level: slog.LevelError + 1}))
	if os.Getenv("CUT")+os.Getenv("IO") != "" {
		n.log = slog.New(slog.NewTextHandler(logWriter{t}, &slog.HandlerOptions{Level: slog.LevelError}))
	}
	var err error
	if n.super, err = block.ReadSuper(d[metaDisk]); err != nil {
		return nil, err
	}
	seqs := rand.New(rand.NewPCG(rng.Uint64(), 1))
	cache := block.NewCache(d[metaDisk], block.CacheOptions{
		Fsid: n.super.Hdr.Fsid, Budget: cacheSize, Seq: lockedSeq(seqs),
	})
	n.net = testcluster.New(n.super)
	n.srv, err = n.net.Start(context.Background(), server.Options{
		Meta: d[metaDisk], Data: d[dataDisk], Super: n.super, Rid: n.rid, Term: 1, Cache: cache,
		Suspects: func() ([]quorum.Suspect, bool, error) { return nil, false, nil }, Log: n.log,
		Fences:   server.NewFenceTable(server.FenceOptions{Proof: n.dead}),
		Counters: &n.count, ForceMerge: func() bool { return n.merge.Swap(false) },
		ForceRotate: func() bool { return true }, Replay: txn.Replay,
	})
	return n, err
}

// dead takes so long that mounts are reclaimed one after the other.
func (n *node) dead(rid format.Rid) bool {
	time.Sleep(time.Millisecond)
	return rid != n.rid && !n.killed.Load()
}

// guest mounts the volume once more.
func (n *node) guest(rng *rand.Rand) (*node, error) {
	g := &node{
		d: n.d, log: n.log, super: n.super, srv: n.srv, net: n.net, rid: format.Rid(rng.Uint64() | 1),
		work: n.work, items: n.items,
	}
	n.guests = append(n.guests, g)
	return g, g.mount(rng)
}

// lockedSeq makes a generator safe for concurrent use.
func lockedSeq(rng *rand.Rand) func() uint64 {
	ch := make(chan *rand.Rand, 1)
	ch <- rng
	return func() uint64 {
		r := <-ch
		defer func() { ch <- r }()
		return r.Uint64()
	}
}

func (n *node) mount(rng *rand.Rand) error {
	// a guest that rests must have no transaction open
	if err := n.Connect(n.net, n.srv, testcluster.ClientOptions{Rid: n.rid, Reopen: n.leads}, n.log); err != nil {
		return err
	}
	seqs := rand.New(rand.NewPCG(rng.Uint64(), 2))
	cache := block.NewCache(n.d[metaDisk], block.CacheOptions{
		Fsid: n.super.Hdr.Fsid, Budget: cacheSize, Seq: lockedSeq(seqs),
	})
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var pieces atomic.Int64
	err := n.OpenEngine(ctx, cache, n.d[dataDisk], func(o *txn.Options) {
		o.Service = service{n.Client, n}
		o.ItemBudget = n.items
		o.MergePoll = mergePause
		o.MergeOne = func() bool { return pieces.Add(1)%4 == 1 }
		o.CompactDelay = func() time.Duration { return compactPause }
	})
	if err != nil {
		return err
	}
	go func() { // there is no other node that could be elected
		<-n.srv.Done()
		n.Engine.Abort()
		n.Locks.Shutdown()
	}()
	return n.OpenVolume(ctx, n.super, func(o *volume.Options) { o.Service = service{n.Client, n} })
}

// service is the mount's connection to the server. It hides the flag for low
// metadata, so that all operations work on small volumes too. Merges of
// log trees and compactions wait before and after each piece, so that operations come
// between.
type service struct {
	*testcluster.Client
	n *node
}

// mergePause is so long that only a workload that sleeps lets a merge go on.
const mergePause = 100 * time.Millisecond

// compactPause is the same for compactions. No multiple of it is a sum of other pauses, so that
// nothing else begins at the same time.
const compactPause = mergePause + 13*time.Nanosecond

func (s service) GetLogMerge(ctx context.Context) (format.MergeRequest, error) {
	time.Sleep(mergePause)
	req, err := s.Client.GetLogMerge(ctx)
	if err == nil {
		s.n.work.held.Add(1)
	}
	return req, err
}

func (s service) CommitLogMerge(ctx context.Context, comp *format.MergeComplete) error {
	time.Sleep(mergePause)
	if s.n.work.keep.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	defer s.n.work.held.Add(-1)
	return s.Client.CommitLogMerge(ctx, comp)
}

func (s service) GetSrchCompact(ctx context.Context) (format.SrchCompact, error) {
	time.Sleep(compactPause)
	return s.Client.GetSrchCompact(ctx)
}

func (s service) CommitSrchCompact(ctx context.Context, c *format.SrchCompact) error {
	time.Sleep(compactPause)
	return s.Client.CommitSrchCompact(ctx, c)
}

// CommitJointly is for the mount of the server alone, as in a daemon. Each third transaction goes
// the way of other mounts.
func (s service) CommitJointly(lt format.LogTrees, w *block.Writer, ready func() bool) bool {
	return s.n.leads && s.n.commits.Add(1)%3 != 0 && s.n.srv.CommitJointly(lt, w, ready)
}

func (s service) GetLogTrees(ctx context.Context) (format.LogTrees, error) {
	for s.n.rest.Load() && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	lt, err := s.Client.GetLogTrees(ctx)
	lt.MetaAvail.Flags &^= format.AllocFlagLow
	return lt, err
}

// endWith stops the node when a channel is closed, as a failed flush stops a daemon.
func (n *node) endWith(ended <-chan struct{}) {
	n.ended = ended
	go func() {
		select {
		case <-ended:
			n.srv.Stop()
		case <-n.srv.Done():
		}
	}()
}

func (n *node) v() *volume.Volume { return n.Volume() }

// alive reports whether the server runs and has not begun to end.
func (n *node) alive() bool {
	if n.srv.Err() != nil {
		return false
	}
	select {
	case <-n.srv.Done():
		return false
	case <-n.ended:
		return false
	default:
		return true
	}
}

// reclaimed reports whether all mounts that died before are reclaimed.
func (n *node) reclaimed() bool {
	own := 0
	if n.Client != nil {
		own = 1
	}
	return len(n.srv.Fences().List()) == 0 && n.srv.Metrics().Mounts <= own
}

// awaitReclaim waits for that. ok is false if it takes too long, or the node ended.
func (n *node) awaitReclaim() (ok bool) {
	for end := time.Now().Add(5 * time.Minute); !n.reclaimed() && n.alive() && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	return n.reclaimed() && n.alive()
}

// merged is how many log merges have ended.
func (n *node) merged() uint64 { return n.count.Snapshot().LogMergeComplete }

// compacted is how many pieces of compactions of search files were done.
func (n *node) compacted() int64 { return n.Engine.Srch().CompactFlush }

// compacting is how many compactions are not finished.
func (n *node) compacting() (nr int, err error) {
	roots, err := n.Client.GetRoots(context.Background())
	if err != nil {
		return 0, err
	}
	cache := block.NewCache(n.d[metaDisk], block.CacheOptions{Fsid: n.super.Hdr.Fsid, Budget: cacheSize})
	from, to := format.KeySrchPending(0), format.KeySrchBusy(^format.Rid(0), ^uint64(0))
	err = btree.Walk(cache, &roots.SrchRoot, &from, &to, func(*btree.Item) error {
		nr++
		return nil
	})
	return nr, err
}

// close unmounts and stops the server. Unlike Unmount it stops at the first error, so that an
// injected fault leaves a mount that the next server has to reclaim.
func (n *node) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	if err := n.v().Close(ctx); err != nil {
		return fmt.Errorf("close the volume: %w", err)
	}
	n.Locks.Shutdown()
	if err := n.Engine.Close(ctx); err != nil {
		return fmt.Errorf("close the engine: %w", err)
	}
	n.Locks.Close()
	if err := n.Client.Farewell(ctx); err != nil {
		return fmt.Errorf("farewell: %w", err)
	}
	n.srv.Stop()
	return nil
}

// kill ends the node without any message to the server.
func (n *node) kill() {
	if n.Data != nil {
		defer n.Data.Discard()
	}
	n.killed.Store(true)
	for _, g := range n.guests {
		g.kill()
	}
	if n.Client != nil {
		n.Client.Close()
	}
	if n.Engine != nil {
		n.Engine.Abort()
	}
	if v := n.v(); v != nil {
		v.Abort()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_ = v.Close(ctx)
		cancel()
	}
	if n.Engine != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_ = n.Engine.Close(ctx)
		cancel()
	}
	if n.Locks != nil {
		n.Locks.Close()
	}
	n.srv.Stop()
}
