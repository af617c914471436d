// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc_test

import (
	"context"
	"math"
	"net"
	"testing"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/tests/rig/testenv"
)

// TestLongKeepaliveTimeout connects with the longest timeout that the mount option takes. Its idle
// time is more than a socket takes.
func TestLongKeepaliveTimeout(t *testing.T) {
	const longest = math.MaxInt32
	var ev events
	l := tapListener{listenTCP(t), make(chan net.Conn, 1)}
	o := ev.options(l, 1)
	o.KeepaliveTimeout = longest * time.Millisecond
	s := rpc.NewServer(o)
	defer s.Close()
	conns := make(chan net.Conn, 1)
	c := rpc.NewClient(rpc.ClientOptions{Fsid: fsid, FmtVers: vers, Rid: 5, KeepaliveTimeout: o.KeepaliveTimeout,
		Dial: func(ctx context.Context) (net.Conn, error) {
			c, err := tcpDial(l.Addr())(ctx)
			select {
			case conns <- c:
			default: // a repeated attempt, after one that failed
			}
			return c, err
		}})
	defer c.Close()
	testenv.Await(t, "the client connects", c.Connected)
	checkOptions(t, <-conns, 32767, longest)
	checkOptions(t, <-l.conns, 32767, longest)
}
