// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testvolume

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"scoutfs/block"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/testcluster"
	"scoutfs/txn"
	"scoutfs/volume"
)

// Stack is the layers of one mount, for tests that bring their own server or devices. Call Connect,
// OpenEngine and OpenVolume in this order. After an error, the layers that are not open are nil.
type Stack struct {
	Client *testcluster.Client
	Locks  *lock.Client
	Cache  *block.Cache
	Data   *block.Writeback
	Engine *txn.Engine

	rid format.Rid
	log *slog.Logger

	// The server's requests can arrive before the upper layers are open.
	hasEngine atomic.Bool
	vol       atomic.Pointer[volume.Volume]
}

// Connect joins a server. It replaces o.Handle.
func (s *Stack) Connect(
	net *testcluster.Cluster, srv *server.Server, o testcluster.ClientOptions, log *slog.Logger,
) (err error) {
	s.rid = o.Rid
	s.log = log
	s.Locks = lock.NewClient(lock.ClientOptions{
		Send: func(l format.NetLock) {
			rpc.CmdLock.Send(s.Client.Client, l, func(grant format.NetLock, err error) {
				if err == nil {
					s.Locks.HandleGrant(grant)
				}
			})
		},
		Respond: func(id uint64, l format.NetLock) { rpc.MountInvalidate.Respond(s.Client.Client, id, l) },
		Revoker: revoker{s}, Log: log,
	})
	o.Handle = s.handlers()
	s.Client, err = net.Connect(context.Background(), srv, o)
	return err
}

// OpenEngine opens the first transaction. tune may change all options.
func (s *Stack) OpenEngine(
	ctx context.Context, cache *block.Cache, data block.Device, tune func(*txn.Options),
) (err error) {
	s.Cache = cache
	s.Data = block.NewWriteback(data)
	o := txn.Options{Cache: cache, Data: s.Data, Service: s.Client, Rid: s.rid, Log: s.log, Intents: intents{s.Client}}
	tune(&o)
	s.Engine, err = txn.Open(ctx, o)
	s.hasEngine.Store(err == nil)
	return err
}

// OpenVolume opens the file system, without the scan for orphans. tune may change all options.
func (s *Stack) OpenVolume(ctx context.Context, super *format.Super, tune func(*volume.Options)) error {
	o := volume.Options{
		Engine: s.Engine, Locks: s.Locks, Service: s.Client, Cache: s.Cache, Data: s.Data,
		Super: *super, Rid: s.rid, NoOrphanScan: true, Log: s.log, Publish: s.Client.Publish,
	}
	tune(&o)
	vol, err := volume.Open(ctx, o)
	if err == nil {
		s.vol.Store(vol)
	}
	return err
}

// Volume returns the file system.
func (s *Stack) Volume() *volume.Volume { return s.vol.Load() }

// Unmount commits and leaves the server. It closes all layers even if one fails.
func (s *Stack) Unmount(ctx context.Context) error {
	volumeErr := s.Volume().Close(ctx)
	s.Locks.Shutdown()
	engineErr := s.Engine.Close(ctx)
	s.Locks.Close()
	return errors.Join(volumeErr, engineErr, s.Client.Farewell(ctx))
}

func (s *Stack) handlers() map[format.NetCmd]rpc.Handler {
	return rpc.Handlers(
		rpc.MountInvalidate.Serve(func(id uint64, l format.NetLock, _ func(format.NetLock, error)) {
			s.Locks.HandleInvalidate(id, l)
		}),
		rpc.MountOpenInoMap.Serve(func(_ uint64, a format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error)) {
			r := format.NetOpenInoMap{Args: a}
			if vol := s.vol.Load(); vol != nil {
				r.Bits = vol.OpenMap(a.Group)
			}
			reply(r, nil)
		}),
		rpc.MountSyncLogTrees.Serve(func(_ uint64, _ rpc.Empty, reply func(rpc.Empty, error)) {
			if s.hasEngine.Load() {
				s.Engine.SyncAsync()
			}
			reply(rpc.Empty{}, nil)
		}),
	)
}

// intents is for a mount whose devices are cut off before it is fenced.
type intents struct{ *testcluster.Client }

func (intents) ConfirmRecord() error { return nil }

// revoker lets the lock client be made before the volume.
type revoker struct{ s *Stack }

func (r revoker) Revoke(lk *lock.Lock, old, new format.LockMode, dirty uint64) error {
	if vol := r.s.vol.Load(); vol != nil {
		return vol.Revoke(lk, old, new, dirty)
	}
	return r.s.Engine.Revoke(lk, old, new, dirty)
}
