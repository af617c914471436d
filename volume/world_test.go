// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/check"
	"scoutfs/format"
	"scoutfs/internal/test/simdisk"
	"scoutfs/internal/test/testcluster"
	"scoutfs/internal/test/testenv"
	"scoutfs/lock"
	"scoutfs/mkfs"
	"scoutfs/quorum"
	"scoutfs/rpc"
	"scoutfs/server"
	"scoutfs/txn"
	"scoutfs/volume"
)

const (
	diskSize  = 24 << 30
	testCache = 16 << 20 // bytes of blocks; there are many worlds in one process
)

// testWriter sends log lines to the test.
type testWriter struct{ t testing.TB }

func (w testWriter) Write(b []byte) (int, error) {
	w.t.Helper()
	w.t.Logf("%s", b)
	return len(b), nil
}

// world is a volume on simulated disks with a server in this process.
type world struct {
	t          testing.TB
	meta, data *simdisk.Disk
	super      *format.Super
	srv        *server.Server
	net        *testcluster.Cluster
	term       format.Term
	log        *slog.Logger
	tune       []func(*server.Options)
}

func newWorld(t testing.TB, vers uint64) *world {
	t.Helper()
	return newSized(t, vers, diskSize, diskSize)
}

func newSized(t testing.TB, vers uint64, metaSize, dataSize int64, tune ...func(*server.Options)) *world {
	t.Helper()
	meta, data := simdisk.New(metaSize, simdisk.Options{Name: "meta"}), simdisk.New(dataSize,
		simdisk.Options{Name: "data"})
	_, err := mkfs.Format(meta, data, mkfs.Options{
		Slots: map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:12345")}, Version: vers,
		AllowSmall: true, Force: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	return openWorld(t, meta, data, tune...)
}

// openWorld starts a server on disks that hold a volume.
func openWorld(t testing.TB, meta, data *simdisk.Disk, tune ...func(*server.Options)) *world {
	t.Helper()
	w := &world{
		t: t, meta: meta, data: data, tune: tune,
		log: slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	w.start()
	return w
}

// start starts a server, as after the old one has stopped or died.
func (w *world) start() {
	w.t.Helper()
	w.super = readSuper(w.t, w.meta)
	w.term++
	o := server.Options{
		Meta: w.meta, Data: w.data, Super: w.super, Rid: 1, Term: w.term,
		Suspects: func() ([]quorum.Suspect, bool, error) { return nil, false, nil }, Log: w.log, CacheBudget: testCache,
		ReconnectWindow: time.Millisecond, KeepaliveTimeout: time.Minute, // only the connections of killed mounts break
	}
	for _, fn := range w.tune {
		fn(&o)
	}
	w.net = testcluster.New(w.super)
	srv, err := w.net.Start(context.Background(), o)
	if err != nil {
		w.t.Fatal(err)
	}
	w.srv = srv
	w.t.Cleanup(func() {
		srv.Stop()
		runtime.GC() // gives back what caches hold outside of the heap
	})
}

func readSuper(t testing.TB, d block.Device) *format.Super {
	t.Helper()
	s, err := block.ReadSuper(d)
	ok(t, err)
	return s
}

// mount is one mount of a world.
type mount struct {
	w     *world
	rid   format.Rid
	local *testcluster.Client
	cache *block.Cache
	data  block.Device // with the write-back cache
	eng   *txn.Engine
	locks *lock.Client
	vol   atomic.Pointer[volume.Volume]
	tun   *volume.Tunables
}

// mountOptions changes what a mount of a test is made with.
type mountOptions struct {
	vol        func(o *volume.Options)
	txn        func(o *txn.Options)
	budget     int64        // of items
	cache      int64        // of blocks
	meta, data block.Device // default: the world's disks
}

// mounts counts the mounts of the process.
var mounts atomic.Uint64

// newRid returns a rid that no other mount of the process has. Like real rids, they have no order.
func newRid() format.Rid { return format.Rid(rand.NewPCG(mounts.Add(1), 0).Uint64() | 1) }

func (w *world) mount(opts mountOptions) *mount {
	w.t.Helper()
	m := &mount{w: w, rid: newRid(), tun: new(volume.Tunables)}
	if err := m.open(opts); err != nil {
		w.t.Fatalf("mount: %v", err)
	}
	return m
}

// Revoke lets the lock client be made before the volume.
func (m *mount) Revoke(lk *lock.Lock, old, new format.LockMode, dirty uint64) error {
	if v := m.vol.Load(); v != nil {
		return v.Revoke(lk, old, new, dirty)
	}
	return m.eng.Revoke(lk, old, new, dirty)
}

func (m *mount) open(opts mountOptions) (err error) {
	w := m.w
	m.locks = lock.NewClient(lock.ClientOptions{
		Send: func(l format.NetLock) {
			rpc.CmdLock.Send(m.local.Client, l, func(g format.NetLock, err error) {
				if err == nil {
					m.locks.HandleGrant(g)
				}
			})
		},
		Respond: func(id uint64, l format.NetLock) { rpc.MountInvalidate.Respond(m.local.Client, id, l) },
		Revoker: m, Log: w.log,
	})
	handle := rpc.Handlers(
		rpc.MountInvalidate.Serve(
			func(id uint64, l format.NetLock, _ func(format.NetLock, error)) { m.locks.HandleInvalidate(id, l) }),
		rpc.MountOpenInoMap.Serve(
			func(_ uint64, args format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error)) {
				r := format.NetOpenInoMap{Args: args}
				if v := m.vol.Load(); v != nil {
					r.Bits = v.OpenMap(args.Group)
				}
				reply(r, nil)
			}),
		rpc.MountSyncLogTrees.Serve(func(_ uint64, _ rpc.Empty, reply func(rpc.Empty, error)) {
			if m.vol.Load() != nil {
				m.eng.SyncAsync()
			}
			reply(rpc.Empty{}, nil)
		}),
	)
	if m.local, err = w.net.Connect(context.Background(), w.srv,
		testcluster.ClientOptions{Rid: m.rid, Handle: handle}); err != nil {
		return err
	}
	if opts.cache == 0 {
		opts.cache = testCache
	}
	if opts.meta == nil {
		opts.meta, opts.data = w.meta, w.data
	}
	opts.data = block.NewWriteback(opts.data)
	m.data = opts.data
	m.cache = block.NewCache(opts.meta, block.CacheOptions{Fsid: w.super.Hdr.Fsid, Budget: opts.cache, Log: w.log})
	eo := txn.Options{
		Cache: m.cache, Data: opts.data, Service: m.local, Rid: m.rid, ItemBudget: opts.budget,
		CommitInterval: 200 * time.Millisecond, RetryPause: time.Millisecond, Log: w.log,
	}
	if opts.txn != nil {
		opts.txn(&eo)
	}
	m.eng, err = txn.Open(context.Background(), eo)
	if err != nil {
		return err
	}
	o := volume.Options{
		Engine: m.eng, Locks: m.locks, Service: m.local, Cache: m.cache, Data: opts.data,
		Super: *w.super, Rid: m.rid, Tunables: m.tun, NoOrphanScan: true, Log: w.log,
	}
	if opts.vol != nil {
		opts.vol(&o)
	}
	v, err := volume.Open(context.Background(), o)
	if err != nil {
		return err
	}
	m.vol.Store(v)
	return nil
}

func (m *mount) v() *volume.Volume { return m.vol.Load() }

// close unmounts.
func (m *mount) close() {
	m.w.t.Helper()
	ctx := context.Background()
	if err := m.v().Close(ctx); err != nil {
		m.w.t.Errorf("close volume: %v", err)
	}
	m.locks.Shutdown()
	if err := m.eng.Close(ctx); err != nil {
		m.w.t.Errorf("close engine: %v", err)
	}
	m.locks.Close()
	if err := m.local.Farewell(ctx); err != nil {
		m.w.t.Errorf("farewell: %v", err)
	}
}

// kill ends a mount as if its host had died, and has the server take back what
// it left.
func (m *mount) kill() {
	m.w.t.Helper()
	m.local.Close()
	m.eng.Abort()
	_ = m.v().Close(context.Background())
	m.locks.Close()
	testenv.Await(m.w.t, "the fence request", func() bool { return m.w.srv.Fences().MarkFenced(m.rid) == nil })
	testenv.Await(m.w.t, "the reclaim", func() bool { return len(m.w.srv.Fences().List()) == 0 })
}

// check runs the offline checker; no mount may be changing the volume.
func (w *world) check() {
	w.t.Helper()
	r, err := check.Run(context.Background(), w.meta, w.data, check.Options{})
	if err != nil {
		w.t.Errorf("check: %v", err)
		return
	}
	for i, f := range r.Findings {
		if f.Severity != check.Oddity && i < 20 {
			w.t.Errorf("check: %v", f)
		}
	}
}
