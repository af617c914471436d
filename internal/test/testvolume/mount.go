// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testvolume

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/test/simdisk"
	"scoutfs/internal/test/testcluster"
	"scoutfs/lock"
	"scoutfs/rpc"
	"scoutfs/txn"
	"scoutfs/volume"
)

// ErrNotMounted is the error of [Mount.Use] after an unmount or a kill.
var ErrNotMounted = errors.New("the volume is not mounted")

// Mount is one mount. Like a real one it commits every 10 s.
type Mount struct {
	Of       *Volume
	Rid      format.Rid
	Tunables volume.Tunables

	meta, data *simdisk.Opener
	client     *testcluster.Client
	engine     *txn.Engine
	locks      *lock.Client
	vol        atomic.Pointer[volume.Volume]
	offset     atomic.Int64 // of the clock
	calls      sync.WaitGroup
}

// Mount adds a mount.
func (v *Volume) Mount() *Mount {
	v.t.Helper()
	return v.MountWithCaches(cacheSize, 0)
}

// MountWithCaches adds a mount that caches so many bytes of blocks and of items.
func (v *Volume) MountWithCaches(blocks, items int64) *Mount {
	v.t.Helper()
	return v.mount(nil, blocks, items)
}

// MountWithKernel adds a mount that keeps the caches of a kernel coherent.
func (v *Volume) MountWithKernel(k volume.KernelCache) *Mount {
	v.t.Helper()
	return v.mount(k, cacheSize, 0)
}

func (v *Volume) mount(k volume.KernelCache, blocks, items int64) *Mount {
	v.t.Helper()
	v.rids++
	m := &Mount{Of: v, Rid: format.Rid(rand.NewPCG(v.rids, 0).Uint64() | 1)}
	m.meta, m.data = v.Meta.Opener("mount"), v.Data.Opener("mount")
	v.must("mount", m.open(k, blocks, items))
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mounts = append(v.mounts, m)
	return m
}

func (m *Mount) open(k volume.KernelCache, blocks, items int64) (err error) {
	v, ctx := m.Of, context.Background()
	m.locks = lock.NewClient(lock.ClientOptions{
		Send: func(l format.NetLock) {
			rpc.CmdLock.Send(m.client.Client, l, func(grant format.NetLock, err error) {
				if err == nil {
					m.locks.HandleGrant(grant)
				}
			})
		},
		Respond: func(id uint64, l format.NetLock) { rpc.MountInvalidate.Respond(m.client.Client, id, l) },
		Revoker: revoker{m}, Log: v.log,
	})
	m.client, err = v.net.Connect(ctx, v.server, testcluster.ClientOptions{Rid: m.Rid, Handle: m.handlers()})
	if err != nil {
		return err
	}
	data := block.NewWriteback(m.data)
	cache := block.NewCache(m.meta, block.CacheOptions{Fsid: v.Super.Hdr.Fsid, Budget: blocks, Log: v.log})
	m.engine, err = txn.Open(ctx, txn.Options{
		Cache: cache, Data: data, Service: m.client, Rid: m.Rid, ItemBudget: items, Log: v.log,
		MergePoll: time.Minute, CompactDelay: func() time.Duration { return 10 * time.Minute }, // idle days stay cheap
	})
	if err != nil {
		return err
	}
	vol, err := volume.Open(ctx, volume.Options{
		Engine: m.engine, Locks: m.locks, Service: m.client, Cache: cache, Data: data, Super: *v.Super, Rid: m.Rid,
		Tunables: &m.Tunables, NoOrphanScan: true, Now: m.Now, Kernel: k, Log: v.log,
	})
	m.vol.Store(vol)
	return err
}

func (m *Mount) handlers() map[format.NetCmd]rpc.Handler {
	return rpc.Handlers(
		rpc.MountInvalidate.Serve(func(id uint64, l format.NetLock, _ func(format.NetLock, error)) {
			m.locks.HandleInvalidate(id, l)
		}),
		rpc.MountOpenInoMap.Serve(func(_ uint64, a format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error)) {
			r := format.NetOpenInoMap{Args: a}
			if vol := m.vol.Load(); vol != nil {
				r.Bits = vol.OpenMap(a.Group)
			}
			reply(r, nil)
		}),
		rpc.MountSyncLogTrees.Serve(func(_ uint64, _ rpc.Empty, reply func(rpc.Empty, error)) {
			if m.vol.Load() != nil {
				m.engine.SyncAsync()
			}
			reply(rpc.Empty{}, nil)
		}),
	)
}

// revoker lets the lock client be made before the volume.
type revoker struct{ m *Mount }

func (r revoker) Revoke(lk *lock.Lock, old, new format.LockMode, dirty uint64) error {
	if vol := r.m.vol.Load(); vol != nil {
		return vol.Revoke(lk, old, new, dirty)
	}
	return r.m.engine.Revoke(lk, old, new, dirty)
}

// Use calls fn with the file system, which is not closed before fn returns.
func (m *Mount) Use(fn func(*volume.Volume) error) error {
	m.Of.mu.Lock()
	mounted := slices.Contains(m.Of.mounts, m)
	if mounted {
		m.calls.Add(1)
	}
	m.Of.mu.Unlock()
	if !mounted {
		return ErrNotMounted
	}
	defer m.calls.Done()
	return fn(m.vol.Load())
}

// Now is the time of day of the mount's host, which timestamps have.
func (m *Mount) Now() time.Time { return time.Now().Add(time.Duration(m.offset.Load())) }

// JumpClock moves the clock of the mount's host.
func (m *Mount) JumpClock(d time.Duration) { m.offset.Add(int64(d)) }

// leave refuses new calls. It reports whether the mount ran until now.
func (m *Mount) leave() bool {
	v := m.Of
	v.mu.Lock()
	defer v.mu.Unlock()
	before := len(v.mounts)
	v.mounts = slices.DeleteFunc(v.mounts, func(other *Mount) bool { return other == m })
	return len(v.mounts) < before
}

// Unmount waits for the calls that run, and commits.
func (m *Mount) Unmount() {
	m.Of.t.Helper()
	if !m.leave() {
		return
	}
	m.calls.Wait()
	ctx := context.Background()
	volumeErr := m.vol.Load().Close(ctx)
	m.locks.Shutdown()
	engineErr := m.engine.Close(ctx)
	m.locks.Close()
	if err := errors.Join(volumeErr, engineErr, m.client.Farewell(ctx)); err != nil {
		m.Of.t.Errorf("unmount: %v", err)
	}
}

// Kill stops a mount as the death of its host does, so what it has not committed is lost. Kill
// returns when the server has reclaimed the mount. It must not be called within [Mount.Use].
func (m *Mount) Kill() {
	m.Of.t.Helper()
	if m.cutOff() {
		m.abort()
		m.Of.fence(m.Rid)
	}
}

func (m *Mount) cutOff() bool {
	if !m.leave() {
		return false
	}
	m.client.Close()
	m.meta.Kill()
	m.data.Kill()
	return true
}

func (m *Mount) abort() {
	m.engine.Abort()
	m.vol.Load().Abort()
	m.locks.Close()
	m.calls.Wait()
	_ = m.vol.Load().Close(context.Background()) // nothing can be written
}
