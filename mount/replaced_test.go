// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/cluster/rpc"
)

// stoppedConn is a connection whose other side is stopped: its kernel accepts all data and sends
// nothing, not even a FIN.
type stoppedConn struct {
	net.Conn
	stopped *atomic.Bool
	open    context.Context
	end     context.CancelFunc
}

func (c *stoppedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.stopped.Load() {
		<-c.open.Done()
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *stoppedConn) Write(b []byte) (int, error) {
	if c.stopped.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *stoppedConn) Close() error {
	c.end()
	return c.Conn.Close()
}

// TestStoppedServer: a mount whose server is stopped, not gone, connects to the next one.
func TestStoppedServer(t *testing.T) {
	t.Parallel()
	v := newVol(t, 3)
	members := v.openMembers(3)
	var stopped atomic.Bool
	o := v.options(mountstate.NoSlot)
	o.Host.Dial = func(ctx context.Context, addr netip.AddrPort) (net.Conn, error) {
		conn, err := rpc.DialTCP(ctx, addr)
		if err != nil || stopped.Load() {
			return conn, err
		}
		open, end := context.WithCancel(context.Background())
		return &stoppedConn{conn, &stopped, open, end}, nil
	}
	client := v.open(o)
	leader := *clusterStatus(t, client).LeaderSlot
	stopped.Store(true)
	members[leader].Abort()
	client.ExpireLease()
	must(t, client.RewriteData())
	v.close(client)
	members = slices.Delete(members, leader, leader+1)
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() { v.close(m) })
	}
	wg.Wait()
}
