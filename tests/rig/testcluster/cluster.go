// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package testcluster connects a server and mounts that run in one process, for tests. They
// talk through package rpc, as in production, over a network in memory, so that tests can use
// the fake time of testing/synctest.
//
//	Cluster.Start    a server
//	Cluster.Connect  a mount of this server, which ends with it: calls fail with ECONNABORTED
//	Cluster.Dial     a mount that connects to the next server too, and repeats there what the
//	                 last one did not answer, as all mounts do in production
package testcluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"

	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simnet"
)

const port = 1

// Cluster is the network of one volume. Its methods may be called by many goroutines.
type Cluster struct {
	super *format.Super
	net   *simnet.Net

	mu      sync.Mutex
	hosts   uint16                            // how many there are; guarded by mu
	servers map[*server.Server]netip.AddrPort // the running servers; guarded by mu
	latest  netip.AddrPort                    // where the last server listens, or listened; guarded by mu
	changed chan struct{}                     // closed when clients should try to connect again; guarded by mu
	clients []*Client                         // the clients that are not closed; guarded by mu
}

// New returns the network of a volume, without a server.
func New(super *format.Super) *Cluster {
	return &Cluster{
		super: super, net: simnet.New(simnet.Options{}), changed: make(chan struct{}),
		servers: make(map[*server.Server]netip.AddrPort),
	}
}

// hostLocked makes another host.
func (c *Cluster) hostLocked() (*simnet.Host, netip.Addr) {
	c.hosts++
	addr := netip.AddrFrom4([4]byte{10, 0, byte(c.hosts >> 8), byte(c.hosts)})
	return c.net.Host(addr), addr
}

// wakeLocked lets all clients without a connection look for the server.
func (c *Cluster) wakeLocked() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// Listen makes a listener of a server. From now on clients of [Cluster.Dial] connect to it.
func (c *Cluster) Listen() (net.Listener, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, addr := c.hostLocked()
	c.latest = netip.AddrPortFrom(addr, port)
	defer c.wakeLocked()
	return h.Listen(c.latest)
}

// Start runs a server. Unless the options say where it listens, it is in the cluster.
func (c *Cluster) Start(ctx context.Context, o server.Options) (*server.Server, error) {
	if o.Listener != nil || o.Listen != nil {
		return server.Start(ctx, o)
	}
	o.Listen = c.Listen
	s, err := server.Start(ctx, o)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers[s] = c.latest
	go func() {
		<-s.Done()
		c.ended(s)
	}()
	return s, nil
}

// ended closes the mounts of a server.
func (c *Cluster) ended(s *server.Server) {
	c.mu.Lock()
	addr := c.servers[s]
	delete(c.servers, s)
	c.mu.Unlock()
	c.close(func(m *Client) bool { return m.server == addr })
}

// Close ends all mounts.
func (c *Cluster) Close() { c.close(func(*Client) bool { return true }) }

func (c *Cluster) close(which func(*Client) bool) {
	c.mu.Lock()
	clients := slices.Clone(c.clients)
	c.mu.Unlock()
	for _, m := range clients {
		if which(m) {
			m.Close()
		}
	}
}

// Connect makes a mount of a server, and waits until the server has accepted or refused it.
func (c *Cluster) Connect(ctx context.Context, s *server.Server, o ClientOptions) (*Client, error) {
	c.mu.Lock()
	addr, ok := c.servers[s]
	if !ok {
		c.mu.Unlock()
		return nil, fmt.Errorf("testcluster: the server has ended: %w", syscall.ECONNREFUSED)
	}
	m := c.clientLocked(o, addr)
	c.mu.Unlock()
	if err := m.greeted(ctx); err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// Dial makes a mount that connects in the background to the latest server.
func (c *Cluster) Dial(o ClientOptions) *Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clientLocked(o, netip.AddrPort{})
}
