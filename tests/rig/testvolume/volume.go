// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package testvolume is a volume on simulated disks, with a server and any number of mounts in this
// process and without a kernel. It is for tests in the fake time of testing/synctest.
//
// When the test finishes, the volume is unmounted and checked.
package testvolume

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
	"scoutfs/txn"
)

const (
	metaSize  = 24 << 30
	cacheSize = 16 << 20 // bytes of blocks
)

// Options of [New]. The zero value is the default.
type Options struct {
	Version  uint64 // the format version; default 2
	MetaSize int64  // bytes; default 24 GiB
	DataSize int64  // bytes; default 24 GiB
}

// Volume is a volume with its server. Only [Mount.Kill] may be called beside other methods.
type Volume struct {
	Meta, Data *simdisk.Disk // a power cut replaces them
	Super      *format.Super

	t       testing.TB
	log     *slog.Logger
	net     *testcluster.Cluster
	server  *server.Server
	power   *simdisk.Opener // the server's access to Meta
	term    format.Term
	rids    uint64
	crashed bool
	closed  bool
	merge   atomic.Bool // the next commit starts a log merge

	mu     sync.Mutex
	mounts []*Mount // the running mounts; guarded by mu
}

// New formats a volume and starts its server.
func New(t testing.TB, o Options) *Volume {
	t.Helper()
	meta, data := Format(t, o)
	v := onDisks(t, meta, data)
	v.start()
	t.Cleanup(v.Close)
	return v
}

// Format returns the disks of a new volume.
func Format(t testing.TB, o Options) (meta, data *simdisk.Disk) {
	t.Helper()
	meta = simdisk.New(cmp.Or(o.MetaSize, metaSize), simdisk.Options{Name: "meta"})
	data = simdisk.New(cmp.Or(o.DataSize, 24<<30), simdisk.Options{Name: "data"})
	_, err := mkfs.Format(meta, data, mkfs.Options{
		Slots:   map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:12345")},
		Version: cmp.Or(o.Version, 2), AllowSmall: true, Force: true,
	})
	if err != nil {
		t.Fatalf("format: %v", err)
	}
	return meta, data
}

func onDisks(t testing.TB, meta, data *simdisk.Disk) *Volume {
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	return &Volume{Meta: meta, Data: data, t: t, log: log}
}

// Close unmounts and checks a volume before the test finishes, so that it costs no more CPU time.
func (v *Volume) Close() {
	v.t.Helper()
	if v.closed {
		return
	}
	v.closed = true
	for _, m := range v.running() {
		m.Unmount()
	}
	v.server.Stop()
	v.Check()
}

func (v *Volume) must(what string, err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatalf("%s: %v", what, err)
	}
}

func (v *Volume) running() []*Mount {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.mounts)
}

func (v *Volume) start() {
	v.t.Helper()
	var err error
	v.Super, err = block.ReadSuper(v.Meta)
	v.must("read the super block", err)
	v.term++
	v.net, v.power = testcluster.New(v.Super), v.Meta.Opener("server")
	v.server, err = v.net.Start(context.Background(), server.Options{
		Meta: v.power, Data: v.Data, Super: v.Super, Rid: 1, Term: v.term, Log: v.log, CacheBudget: cacheSize,
		Suspects: func() ([]quorum.Suspect, bool, error) { return nil, false, nil },
		// Only the connections of killed mounts break.
		ReconnectWindow: time.Millisecond, KeepaliveTimeout: time.Hour,
		ForceMerge: func() bool { return v.merge.Swap(false) }, Replay: txn.Replay,
	})
	v.must("start the server", err)
}

// ForceMerge makes the next commit start a log merge. Mounts take up its work within a minute.
func (v *Volume) ForceMerge() { v.merge.Store(true) }

// fence waits until the server asks for the fence of a dead mount, and has reclaimed what it left.
func (v *Volume) fence(rid format.Rid) {
	v.t.Helper()
	fences := v.server.Fences()
	limit := time.After(10 * time.Minute)
	for fenced := false; ; {
		changed := fences.Changed()
		fenced = fenced || fences.MarkFenced(rid) == nil
		if fenced && !slices.ContainsFunc(fences.List(), func(r server.FenceStatus) bool { return r.Rid == rid }) {
			return
		}
		select {
		case <-changed:
		case <-limit:
			v.t.Errorf("the server has not reclaimed the mount %v", rid)
			return
		}
	}
}

// PowerCut kills the server and all mounts, drops what the disks have not flushed, and starts a new
// server. The recovery takes 30 s.
func (v *Volume) PowerCut() {
	v.t.Helper()
	dead := v.running()
	v.power.Kill()
	for _, m := range dead {
		m.cutOff()
	}
	v.Meta, v.Data = durable(v.Meta), durable(v.Data)
	for _, m := range dead {
		m.abort()
	}
	v.server.Stop()
	v.recover(dead)
}

func durable(d *simdisk.Disk) *simdisk.Disk { return d.Crash(rand.New(rand.NewPCG(0, 0)), 0) }

// Snapshot keeps what a power cut would leave now, so the volume must be idle: see synctest.Wait.
// boot starts a server on that copy, once. The recovery takes 30 s.
func (v *Volume) Snapshot() (boot func() *Volume) {
	c, dead := onDisks(v.t, durable(v.Meta), durable(v.Data)), v.running()
	c.term, c.rids = v.term, v.rids
	return func() *Volume {
		c.t.Helper()
		c.recover(dead)
		c.t.Cleanup(c.Close)
		return c
	}
}

func (v *Volume) recover(dead []*Mount) {
	v.t.Helper()
	v.crashed = true
	v.start()
	var wg sync.WaitGroup
	for _, m := range dead {
		wg.Go(func() { v.fence(m.Rid) })
	}
	wg.Wait()
}

// Check runs the checker. No mount may be changing the volume.
func (v *Volume) Check() {
	v.t.Helper()
	r, err := check.Run(context.Background(), v.Meta, v.Data, check.Options{})
	if err != nil {
		v.t.Errorf("the volume cannot be checked: %v", err)
		return
	}
	const unknownLogTree = 23 // a crash can leave one
	for _, f := range r.Findings[:min(len(r.Findings), 20)] {
		if f.Severity != check.Oddity && !(v.crashed && f.Rule == unknownLogTree) {
			v.t.Errorf("check: %v", f)
		}
	}
}
