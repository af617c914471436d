// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"

	"scoutfs/block"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/clusterkey"
	"scoutfs/quorum/slotchange"
)

// table maps each command to its handler. See doc/reference/protocol.md#commands.
func (s *Server) table() map[format.NetCmd]rpc.ServerHandler {
	routes := []rpc.Route{
		rpc.CmdAllocInodes.Serve(s.handleAllocInodes),
		rpc.CmdGetLogTrees.Serve(noRequest(s.logs.open)),
		rpc.CmdCommitLogTrees.Serve(noResponse(s.logs.commit)),
		rpc.CmdGetRoots.Serve(noRequest(s.volume.roots)),
		rpc.CmdGetLastSeq.Serve(s.handleGetLastSeq),
		rpc.CmdLock.ServeAsync(s.handleLock),
		rpc.CmdSrchGetCompact.Serve(noRequest(s.compact.get)),
		rpc.CmdSrchCommitCompact.Serve(noResponse(s.compact.commit)),
		rpc.CmdGetLogMerge.Serve(noRequest(s.merge.get)),
		rpc.CmdCommitLogMerge.Serve(noResponse(s.merge.commit)),
		rpc.CmdOpenInoMap.ServeAsync(s.handleOpenInoMap),
		rpc.CmdGetVolopt.Serve(noRequest(s.volume.getOptions)),
		rpc.CmdSetVolopt.Serve(noResponse(s.volume.setOptions)),
		rpc.CmdClearVolopt.Serve(noResponse(s.volume.clearOptions)),
		rpc.CmdResizeDevices.Serve(noResponse(s.resize)),
		rpc.CmdStatfs.Serve(noRequest(s.statfs)),
		rpc.CmdFarewell.ServeAsync(s.handleFarewell),
		{Cmd: format.CmdFileLock, Handler: s.handleFileLock},
		{Cmd: format.CmdPin, Handler: s.handlePin},
		{Cmd: format.CmdTrim, Handler: s.handleTrim},
		{Cmd: format.CmdChangeSlots, Handler: s.handleChangeSlots},
	}
	if s.o.Replay != nil {
		routes = append(routes, rpc.CmdIntents.ServeAsync(s.intents.handle))
	}
	t := make(map[format.NetCmd]rpc.ServerHandler)
	for _, r := range routes {
		t[r.Cmd] = s.unlessStopping(r.Handler)
	}
	return t
}

// unlessStopping keeps back errors while the server stops: they are about the
// server and not about the request, which the mount repeats at the next one. When
// the server's own mount is ended by force or replaced, its devices refuse writes first.
func (s *Server) unlessStopping(h rpc.ServerHandler) rpc.ServerHandler {
	return func(ctx context.Context, rid format.Rid, id uint64, req []byte, reply func([]byte, error)) {
		h(ctx, rid, id, req, func(resp []byte, err error) {
			if err != nil && rid == s.o.Rid {
				s.o.OnError(err)
			}
			isEnding := errors.Is(err, block.ErrShut) || errors.Is(err, quorum.ErrSuperseded)
			if err == nil || s.ctx.Err() == nil && s.Err() == nil && !isEnding {
				reply(resp, err)
			}
		})
	}
}

// noRequest adapts the function of a command whose request has no data.
func noRequest[T any](
	fn func(context.Context, format.Rid) (T, error),
) func(context.Context, format.Rid, rpc.Empty) (T, error) {
	return func(ctx context.Context, rid format.Rid, _ rpc.Empty) (T, error) { return fn(ctx, rid) }
}

// noResponse adapts the function of a command whose response has no data. fn may change the
// request.
func noResponse[T any](
	fn func(context.Context, format.Rid, *T) error,
) func(context.Context, format.Rid, T) (rpc.Empty, error) {
	return func(ctx context.Context, rid format.Rid, req T) (rpc.Empty, error) {
		return rpc.Empty{}, fn(ctx, rid, &req)
	}
}

func (s *Server) handleAllocInodes(ctx context.Context, _ format.Rid, count uint64) (format.NetInoRange, error) {
	return s.volume.allocInodes(ctx, count)
}

func (s *Server) handleGetLastSeq(context.Context, format.Rid, rpc.Empty) (uint64, error) {
	return s.logs.lastSeq()
}

// statfs counts what mounts have made durable.
func (s *Server) statfs(ctx context.Context, rid format.Rid) (format.NetStatfs, error) {
	if err := s.intents.publish(false); err != nil {
		return format.NetStatfs{}, err
	}
	return s.volume.statfs(ctx, rid)
}

func (s *Server) handleLock(_ context.Context, rid format.Rid, id uint64, l format.NetLock, reply grantFunc) {
	if err := lock.CheckRequest(l); err != nil {
		reply(format.NetLock{}, fmt.Errorf("server: bad lock request: %w: %w", err, rpc.ErrClose))
		return
	}
	s.locks.request(rid, id, l, reply)
}

func (s *Server) handleOpenInoMap(
	_ context.Context, rid format.Rid, _ uint64, args format.NetOpenInoMapArgs, reply openMapFunc,
) {
	if isMember := args == slotchange.Role(rid, true); isMember || args == slotchange.Role(rid, false) {
		reply(format.NetOpenInoMap{Args: args}, s.setRole(rid, isMember))
		return
	}
	if format.IsInfoGroup(args.Group) {
		s.passInfoRequest(args, reply)
		return
	}
	if r, ok := clusterkey.ParseRequest(args); ok && s.o.Keys != nil {
		s.keys.handle(r, args, reply)
		return
	}
	if news, ok := format.ParseSizeNews(args); ok {
		s.passSize(rid, news, reply)
		return
	}
	s.opens.request(rid, args, reply)
}

func (s *Server) handleFarewell(
	_ context.Context, rid format.Rid, _ uint64, _ rpc.Empty, reply func(rpc.Empty, error),
) {
	s.fileLocks.remove(rid) // it has committed all changes, and may have to wait for other members
	s.pins.remove(rid)
	s.members.farewell(rid, func() { reply(rpc.Empty{}, nil) })
}
