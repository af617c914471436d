// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc_test

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
)

// TestProperty11_IdleConnectionsLast for hours, and are used then.
func TestProperty11_IdleConnectionsLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ev events
		n := &network{}
		o := ev.options(n.listen(), 1)
		o.Handle[format.CmdGetVolopt] = echo
		s := rpc.NewServer(o)
		c := newClient(n, 5, nil)
		for range 3 {
			want(t, "echo", call(t, c, format.CmdGetVolopt, "a"), "re:a")
			time.Sleep(3 * time.Hour)
		}
		want(t, "events", ev.take(), "greeting 5 flags 0 first true; attach 5")
		if n.dials != 1 {
			t.Errorf("connected %d times", n.dials)
		}
		c.Close()
		s.Close()
	})
}

// TestProperty15_ReconnectKeepsTheOrder breaks the connection at each byte of the reply to the
// greeting and of what follows it. Locks are asked for, and invalidated, in the order in which both
// sides queued that.
func TestProperty15_ReconnectKeepsTheOrder(t *testing.T) {
	for at := range 72 + 3*40 {
		synctest.Test(t, func(t *testing.T) { reconnectInGreeting(t, at) })
		if t.Failed() {
			t.Fatalf("cut at byte %d", at)
		}
	}
}

func reconnectInGreeting(t *testing.T, at int) {
	var ev events
	n := &network{}
	dials := 0
	n.setWrap(func(c net.Conn) net.Conn {
		if dials++; dials == 1 {
			return &cutConn{Conn: c, read: at, write: -1}
		}
		return c
	})
	var s *rpc.Server
	var asked, invalidated []uint64
	o := ev.options(n.listen(), 1)
	ready := make(chan struct{})
	o.Handle[format.CmdLock] = func(_ context.Context, _ format.Rid, _ uint64, req []byte, reply func([]byte, error)) {
		v, _ := rpc.DecodeU64(req)
		asked = append(asked, v)
		reply(nil, nil)
	}
	o.OnAttach = func(rid format.Rid, _ netip.AddrPort) {
		<-ready
		for i := range uint64(5) {
			if err := s.Send(rid, format.CmdLock, rpc.EncodeU64(i), nil); err != nil {
				t.Error(err)
			}
		}
	}
	s = rpc.NewServer(o)
	close(ready)
	c := newClient(n, 5, map[format.NetCmd]rpc.Handler{
		format.CmdLock: func(_ uint64, req []byte, reply func([]byte, error)) {
			v, _ := rpc.DecodeU64(req)
			invalidated = append(invalidated, v)
			reply(nil, nil)
		},
	})
	for i := range uint64(5) {
		c.Send(format.CmdLock, rpc.EncodeU64(i), nil)
	}
	time.Sleep(time.Minute)
	synctest.Wait()
	if order := []uint64{0, 1, 2, 3, 4}; !slices.Equal(asked, order) || !slices.Equal(invalidated, order) {
		t.Errorf("asked for locks %v, invalidated %v", asked, invalidated)
	}
	c.Close()
	s.Close()
}
