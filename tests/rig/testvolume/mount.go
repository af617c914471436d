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
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
	"scoutfs/txn"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// ErrNotMounted is the error of [Mount.Use] after an unmount or a kill.
var ErrNotMounted = errors.New("the volume is not mounted")

// Mount is one mount. Like a real one it commits every 10 s.
type Mount struct {
	Of       *Volume
	Rid      format.Rid
	Tunables volume.Tunables

	meta, data *simdisk.Opener
	stack      Stack
	offset     atomic.Int64 // the nanoseconds by which the mount's clock has jumped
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
	return v.mount(coherence.Parts{}, blocks, items)
}

// MountWithKernel adds a mount that keeps the caches of a kernel coherent.
func (v *Volume) MountWithKernel(k coherence.Parts) *Mount {
	v.t.Helper()
	return v.mount(k, cacheSize, 0)
}

func (v *Volume) mount(k coherence.Parts, blocks, items int64) *Mount {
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

func (m *Mount) open(k coherence.Parts, blocks, items int64) error {
	v := m.Of
	if err := m.stack.Connect(v.net, v.server, testcluster.ClientOptions{Rid: m.Rid}, v.log); err != nil {
		return err
	}
	cache := block.NewCache(m.meta, block.CacheOptions{Fsid: v.Super.Hdr.Fsid, Budget: blocks, Log: v.log})
	err := m.stack.OpenEngine(context.Background(), cache, m.data, func(o *txn.Options) {
		o.ItemBudget = items
		o.MergePoll = time.Minute // idle days stay cheap
		o.CompactDelay = func() time.Duration { return 10 * time.Minute }
	})
	if err != nil {
		return err
	}
	return m.stack.OpenVolume(context.Background(), v.Super, func(o *volume.Options) {
		o.Tunables = &m.Tunables
		o.Now = m.Now
		o.Kernel = k
	})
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
	return fn(m.stack.Volume())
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
	if err := m.stack.Unmount(context.Background()); err != nil {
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
	m.stack.Client.Close()
	m.meta.Kill()
	m.data.Kill()
	return true
}

func (m *Mount) abort() {
	m.stack.Engine.Abort()
	m.stack.Volume().Abort()
	m.stack.Locks.Close()
	m.calls.Wait()
	_ = m.stack.Volume().Close(context.Background()) // nothing can be written
}

// Syncs counts the commits and the records of the mount.
func (m *Mount) Syncs() int64 { return m.Commits() + int64(m.stack.Engine.Metrics().Records) }

// Commits counts the commits of the mount.
func (m *Mount) Commits() int64 { return int64(m.stack.Engine.Metrics().Commits) }
