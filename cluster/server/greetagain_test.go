// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/testcluster"
)

// TestGreetingDuringReclaim: a mount got no response to its first greeting, and greets again while
// the server reclaims it. It gets locks, and is asked for its open inodes.
func TestGreetingDuringReclaim(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start(allDead)
	other := v.mount(s, 8, 0, nil)
	want := format.NetLock{Key: format.Key{Zone: format.ZoneFS, First: format.LockGroup}, NewMode: format.LockRead}
	lost := 0
	for range 50 {
		asked := make(chan struct{}, 1)
		handle := map[format.NetCmd]rpc.Handler{format.CmdOpenInoMap: func(
			_ uint64, req []byte, reply func([]byte, error),
		) {
			args, _ := format.Load[format.NetOpenInoMapArgs](req)
			select {
			case asked <- struct{}{}:
			default:
			}
			reply(format.Bytes(&format.NetOpenInoMap{Args: args}), nil)
		}}
		first, err := v.cluster.Connect(t.Context(), s, testcluster.ClientOptions{Rid: 7, Handle: handle})
		must(t, err)
		s.Lose(7)
		first.Close()
		again, err := v.cluster.Connect(t.Context(), s, testcluster.ClientOptions{Rid: 7, Handle: handle})
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		_, err = again.Call(ctx, format.CmdLock, format.Bytes(&want))
		waitFor(t, func() bool { return len(s.Fences().List()) == 0 })
		if err == nil {
			_, err = other.l.Call(ctx, format.CmdOpenInoMap, format.Bytes(&format.NetOpenInoMapArgs{Group: 1}))
		}
		if err != nil || len(asked) == 0 || s.Metrics().Mounts != 2 {
			lost++
		}
		cancel()
		_ = again.Farewell(t.Context())
		waitFor(t, func() bool { return !s.HasSession(7) }) // the next round uses the rid again
		waitFor(t, func() bool { return s.Metrics().Mounts == 1 })
	}
	if lost > 0 {
		t.Errorf("%d of 50 mounts lost their registration", lost)
	}
	must(t, other.l.Farewell(t.Context()))
	s.Stop()
	v.audit()
}

// TestNoLockBeforeOnJoin: a new mount is counted and served at once, but gets its first lock only
// when OnJoin has returned. Other mounts get that lock meanwhile.
func TestNoLockBeforeOnJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		prepared := make(chan struct{})
		s := v.start(func(o *server.Options) { o.OnJoin = func() { <-prepared } })
		first := v.mount(s, 7, 0, nil)
		prepared <- struct{}{}
		second := v.mount(s, 8, 0, nil)
		want := format.NetLock{Key: format.Key{Zone: format.ZoneFS}, NewMode: format.LockRead}
		granted := make(chan error, 1)
		go func() {
			_, err := second.l.Call(t.Context(), format.CmdLock, format.Bytes(&want))
			granted <- err
		}()
		synctest.Wait()
		_, err := first.l.Call(t.Context(), format.CmdLock, format.Bytes(&want))
		must(t, err)
		if n := s.Metrics().Mounts; len(granted) > 0 || n != 2 {
			t.Errorf("the new mount has %d locks, and the server counts %d mounts", len(granted), n)
		}
		close(prepared)
		must(t, <-granted)
		must(t, first.l.Farewell(t.Context()))
		must(t, second.l.Farewell(t.Context()))
		s.Stop()
		v.audit()
	})
}
