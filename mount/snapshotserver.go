// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"net"
	"syscall"

	"scoutfs/block"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
)

// This file stands in for the server of a volume on read-only devices. It answers one mount
// of the same process from one super block, over a connection in memory. So the mount reads as any
// other does, but needs no quorum and no network. See doc/reference/protocol.md#snapshots.

// snapshotServer answers the requests of a mount that only reads.
type snapshotServer struct {
	cache  *block.Cache
	super  *format.Super
	rpc    *rpc.Server
	pipes  pipes
	checks messages.CheckBoard
}

// newSnapshotServer starts a server for a super block that never changes. term must be greater than
// that of any server that the mount had before an upgrade.
func newSnapshotServer(cache *block.Cache, super *format.Super, term uint64) *snapshotServer {
	s := &snapshotServer{cache: cache, super: super, pipes: pipes{make(chan net.Conn), make(chan struct{})}}
	roots := format.NetRoots{FSRoot: super.FSRoot, LogsRoot: super.LogsRoot, SrchRoot: super.SrchRoot}
	handle := map[format.NetCmd]rpc.ServerHandler{format.CmdPin: s.handlePin}
	for cmd := format.CmdGreeting + 1; cmd < format.CmdNr; cmd++ {
		handle[cmd] = refuseChange
	}
	for _, r := range []rpc.Route{
		rpc.CmdGetRoots.Serve(always(roots)),
		rpc.CmdGetLastSeq.Serve(always(super.Seq)),
		rpc.CmdGetVolopt.Serve(always(super.VolOpt)),
		rpc.CmdStatfs.Serve(s.statfs),
		rpc.CmdLock.Serve(grant),
		rpc.CmdOpenInoMap.Serve(noneInUse),
	} {
		handle[r.Cmd] = r.Handler
	}
	s.rpc = rpc.NewServer(rpc.ServerOptions{
		Listener: s.pipes, Fsid: super.Hdr.Fsid, FmtVers: uint64(super.FmtVers), Term: term, Handle: handle,
	})
	return s
}

// Dial connects to the server.
func (s *snapshotServer) Dial(ctx context.Context) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case s.pipes.dialed <- far:
		return near, nil
	case <-s.pipes.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Close stops the server.
func (s *snapshotServer) Close() { s.rpc.Close() }

// refuseChange answers the requests that would change the volume. Without a handler the connection
// would break, and the mount would repeat the request forever.
func refuseChange(_ context.Context, _ format.Rid, _ uint64, _ []byte, reply func([]byte, error)) {
	reply(nil, syscall.EINVAL)
}

// always is the handler of a request with one answer.
func always[T any](answer T) func(context.Context, format.Rid, rpc.Empty) (T, error) {
	return func(context.Context, format.Rid, rpc.Empty) (T, error) { return answer, nil }
}

func (s *snapshotServer) statfs(context.Context, format.Rid, rpc.Empty) (format.NetStatfs, error) {
	return server.Statfs(s.cache, s.super)
}

// grant grants each lock at once, since there is no other mount.
func grant(_ context.Context, _ format.Rid, l format.NetLock) (format.NetLock, error) { return l, nil }

func noneInUse(_ context.Context, _ format.Rid, args format.NetOpenInoMapArgs) (format.NetOpenInoMap, error) {
	return format.NetOpenInoMap{Args: args}, nil
}

// handlePin needs no table of pins: no block is ever reused, so each pin holds.
func (s *snapshotServer) handlePin(_ context.Context, _ format.Rid, _ uint64, req []byte, reply func([]byte, error)) {
	r, err := messages.ParsePinRequest(req)
	if err != nil {
		reply(nil, err)
		return
	}
	answer := []byte{byte(messages.PinHolds)}
	switch r.Kind {
	case messages.PinRead:
		b := format.Bytes(s.super)
		b = b[min(int(r.Number), len(b)):]
		answer = append(answer, b[:min(len(b), messages.PinPiece)]...)
	case messages.PinExchange:
		answer = append(answer, s.checks.Exchange(r, false)...)
	}
	reply(answer, nil)
}

// pipes is a listener for connections in memory.
type pipes struct {
	dialed chan net.Conn
	closed chan struct{}
}

// Accept implements net.Listener.
func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.dialed:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (p pipes) Close() error {
	close(p.closed)
	return nil
}

// Addr implements net.Listener.
func (pipes) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }
