// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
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
	meta, data := testvolume.Format(t, testvolume.Options{Version: vers, MetaSize: metaSize, DataSize: dataSize})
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

// fileDataOff is where file data begins. The server writes before it at any time.
const fileDataOff = int64(format.FirstDataBlkno) * format.SmallSize

// start starts a server, as after the old one has stopped or died.
func (w *world) start() {
	w.t.Helper()
	w.super = readSuper(w.t, w.meta)
	w.term++
	o := server.Options{
		Meta: w.meta, Data: w.data, Super: w.super, Rid: 1, Term: w.term, Replay: txn.Replay,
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
	testvolume.Stack
	w   *world
	rid format.Rid
	tun *volume.Tunables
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

func (m *mount) open(opts mountOptions) error {
	w := m.w
	if err := m.Connect(w.net, w.srv, testcluster.ClientOptions{Rid: m.rid}, w.log); err != nil {
		return err
	}
	if opts.cache == 0 {
		opts.cache = testCache
	}
	if opts.meta == nil {
		opts.meta = w.meta
		opts.data = w.data
	}
	cache := block.NewCache(opts.meta, block.CacheOptions{Fsid: w.super.Hdr.Fsid, Budget: opts.cache, Log: w.log})
	err := m.OpenEngine(context.Background(), cache, opts.data, func(o *txn.Options) {
		o.ItemBudget = opts.budget
		o.CommitInterval = 200 * time.Millisecond
		o.RetryPause = time.Millisecond
		if opts.txn != nil {
			opts.txn(o)
		}
	})
	if err != nil {
		return err
	}
	return m.OpenVolume(context.Background(), w.super, func(o *volume.Options) {
		o.Tunables = m.tun
		if opts.vol != nil {
			opts.vol(o)
		}
	})
}

func (m *mount) v() *volume.Volume { return m.Volume() }

// close unmounts.
func (m *mount) close() {
	m.w.t.Helper()
	if err := m.Unmount(context.Background()); err != nil {
		m.w.t.Errorf("unmount: %v", err)
	}
}

// kill ends a mount as if its host had died, and has the server take back what
// it left.
func (m *mount) kill() {
	m.w.t.Helper()
	m.Client.Close()
	m.Engine.Abort()
	_ = m.v().Close(context.Background())
	m.Locks.Close()
	testenv.Await(m.w.t, "the fence request", func() bool { return m.w.srv.Fences().MarkFenced(m.rid) == nil })
	testenv.Await(m.w.t, "the reclaim", func() bool { return len(m.w.srv.Fences().List()) == 0 })
}

// check runs the offline checker; no mount may be changing the volume.
func (w *world) check() {
	w.t.Helper()
	testvolume.Check(w.t, w.meta, w.data)
}
