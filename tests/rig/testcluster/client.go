// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testcluster

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/tests/rig/simnet"
)

// ClientOptions describe a mount.
type ClientOptions struct {
	Rid         format.Rid
	Quorum      bool               // it is a quorum member
	Reopen      bool               // passed on in rpc.ClientOptions
	IsOlder     bool               // it knows no intent records
	OnFileLocks func(offered bool) // passed on in rpc.ClientOptions
	OnPins      func(offered bool) // passed on in rpc.ClientOptions
	// Handle has handlers of the server's requests. Where it has none, the mount answers as one
	// that has no locks and no open inodes.
	Handle map[format.NetCmd]rpc.Handler
}

// Client is a mount's side of the connection.
type Client struct {
	*rpc.Client
	Addr netip.Addr

	c       *Cluster
	host    *simnet.Host
	server  netip.AddrPort // the only one that it connects to; zero: the latest one
	away    bool           // guarded by Cluster.mu
	refused chan error     // holds at most one reason why a greeting was refused
}

func (c *Cluster) clientLocked(o ClientOptions, server netip.AddrPort) *Client {
	handle := idle()
	maps.Copy(handle, o.Handle)
	m := &Client{c: c, server: server, refused: make(chan error, 1)}
	m.host, m.Addr = c.hostLocked()
	m.Client = rpc.NewClient(rpc.ClientOptions{
		Fsid: c.super.Hdr.Fsid, FmtVers: uint64(c.super.FmtVers), Rid: o.Rid, Quorum: o.Quorum, Reopen: o.Reopen,
		Intents: !o.IsOlder, Dial: m.dial, Handle: handle, OnFileLocks: o.OnFileLocks, OnPins: o.OnPins,
	})
	c.clients = append(c.clients, m)
	return m
}

// idle answers for a mount that has no locks and no open inodes.
func idle() map[format.NetCmd]rpc.Handler {
	return rpc.Handlers(
		rpc.MountSyncLogTrees.Serve(func(_ uint64, _ rpc.Empty, reply func(rpc.Empty, error)) {
			reply(rpc.Empty{},
				nil)
		}),
		rpc.MountLockRecover.Serve(func(_ uint64, _ format.Key, reply func([]format.NetLock, error)) {
			reply(nil,
				nil)
		}),
		rpc.MountInvalidate.Serve(func(_ uint64, l format.NetLock, reply func(format.NetLock, error)) {
			reply(l,
				nil)
		}),
		rpc.MountOpenInoMap.Serve(
			func(_ uint64, args format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error)) {
				reply(format.NetOpenInoMap{Args: args}, nil)
			}),
	)
}

// greeted waits until the server has accepted the mount and can send requests to it.
func (m *Client) greeted(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		_, err := m.GetRoots(ctx)
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case err := <-m.refused:
		cancel()
		<-done
		return err
	}
}

// dial connects to the server, as soon as there is one.
func (m *Client) dial(ctx context.Context) (net.Conn, error) {
	for {
		m.c.mu.Lock()
		addr, changed, away := m.server, m.c.changed, m.away
		if !addr.IsValid() {
			addr = m.c.latest
		}
		m.c.mu.Unlock()
		if addr.IsValid() && !away {
			if conn, err := m.host.Dial(ctx, addr); err == nil {
				return &greeting{Conn: conn, m: m}, nil
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Cut breaks the connection. The mount connects again after Heal.
func (m *Client) Cut() {
	m.c.mu.Lock()
	m.away = true
	m.c.mu.Unlock()
	m.HangUp()
}

// Heal lets the mount connect again after Cut.
func (m *Client) Heal() {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	m.away = false
	select {
	case <-m.refused: // discard the refusal of an earlier greeting
	default:
	}
	m.c.wakeLocked()
}

// Refused waits until a server refuses the mount, and returns why.
func (m *Client) Refused(ctx context.Context) error {
	select {
	case err := <-m.refused:
		return err
	case <-ctx.Done():
		return fmt.Errorf("testcluster: the mount was not refused: %w", ctx.Err())
	}
}

// Farewell leaves the volume. It waits until the server allows it, and ends the mount.
func (m *Client) Farewell(ctx context.Context) error { return m.Client.Farewell(ctx, nil) }

// Close ends the mount as its death does: the server gets no message.
func (m *Client) Close() {
	m.c.mu.Lock()
	m.c.clients = slices.DeleteFunc(m.c.clients, func(x *Client) bool { return x == m })
	m.c.mu.Unlock()
	m.Client.Close()
}

// greeting is a connection that notes a refused greeting, which package rpc only logs.
type greeting struct {
	net.Conn
	m    *Client
	over bool
}

// Read implements net.Conn.
func (g *greeting) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	if g.over {
		return n, err
	}
	g.over = true
	if h, ok := format.Load[format.NetHeader](b[:n]); ok && h.Error != format.NetOK {
		select {
		case g.m.refused <- rpc.FromWire(h.Error):
		default:
		}
	}
	return n, err
}
