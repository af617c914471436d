// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"syscall"

	"scoutfs/format"
	"scoutfs/internal/base/text"
	"scoutfs/lock"
	"scoutfs/rpc"
)

// localAddr is the address that the volume records for a Local.
var localAddr = netip.MustParseAddrPort("127.0.0.1:1")

// Local is a mount in the server's own process: a client on a connection in memory.
//
// Deprecated: Connect an [rpc.Client] to the listener in [Options].
type Local struct {
	*rpc.Client
	s   *Server
	rid format.Rid
}

// Local greets the server as a mount that never saw one (first) or comes from another, and returns
// its connection. handle answers requests of the server; a request without a handler fails.
// Local may block for a commit.
//
// Deprecated: Connect an [rpc.Client] to the listener in [Options].
func (s *Server) Local(rid format.Rid, flags uint64, first bool, handle map[format.NetCmd]rpc.Handler) (*Local, error) {
	if slices.ContainsFunc(s.net().Clients(), func(c rpc.ClientInfo) bool { return c.Rid == rid }) {
		return nil, fmt.Errorf("server: local mount %s: %w", text.Hex16(rid), syscall.EEXIST)
	}
	refuse := func(_ uint64, _ []byte, reply func([]byte, error)) { reply(nil, syscall.EINVAL) }
	o := rpc.PipeOptions{Rid: rid, Flags: flags, Addr: localAddr, Handle: map[format.NetCmd]rpc.Handler{
		format.CmdLock: refuse, format.CmdLockRecover: refuse, format.CmdOpenInoMap: refuse,
		format.CmdSyncLogTrees: refuse,
	}}
	maps.Copy(o.Handle, handle)
	if !first {
		o.Term = ^uint64(0) // any but this server's
	}
	c, ended := s.net().Pipe(o)
	// After the first response the server can send requests to the mount.
	if _, err := c.GetRoots(context.Background()); err != nil {
		c.Close()
		return nil, fmt.Errorf("server: local mount %s: %w", text.Hex16(rid), <-ended)
	}
	return &Local{Client: c, s: s, rid: rid}, nil
}

// Close ends the connection. The server does not ask for the mount to be fenced.
func (l *Local) Close() {
	if l.Connected() {
		l.s.disconnect(l.rid)
	}
	l.Abort()
}

// Lose breaks the connection as if the mount had died and its time to
// reconnect had passed: the server asks for it to be fenced.
func (l *Local) Lose() {
	l.Close()
	l.s.requestFence(l.rid, localAddr)
}

// Farewell leaves the volume: what the mount has open is reclaimed. It waits
// until the mount may go, and ends the connection.
func (l *Local) Farewell(ctx context.Context) error {
	_, err := rpc.CmdFarewell.Call(ctx, l.Client, rpc.Empty{})
	if err == nil {
		l.Close()
	}
	return err
}

// LockStats returns what the lock service has done.
//
// Deprecated: Use [Server.DumpLockStats].
func (s *Server) LockStats() lock.ServerStats {
	s.locks.mu.Lock()
	defer s.locks.mu.Unlock()
	return s.locks.state.Stats()
}
