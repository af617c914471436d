// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"fmt"

	"scoutfs/format"
)

// The commands that the server sends to a mount: number, request, response. See
// doc/reference/protocol.md#commands.
var (
	MountSyncLogTrees = toMount(define(format.CmdSyncLogTrees, ignored, ignored))
	MountInvalidate   = toMount(define(format.CmdLock, prefix[format.NetLock](), fixed[format.NetLock]()).closing())
	MountLockRecover  = toMount(define(format.CmdLockRecover, prefix[format.Key](), lockList).closing())
	MountOpenInoMap   = toMount(define(format.CmdOpenInoMap, prefix[format.NetOpenInoMapArgs](),
		prefix[format.NetOpenInoMap]()))
)

// MountCommand is a [Command] in the other direction: the server sends it, and a mount handles it.
type MountCommand[Req, Resp any] struct{ cmd Command[Req, Resp] }

func toMount[Req, Resp any](cmd Command[Req, Resp]) MountCommand[Req, Resp] {
	return MountCommand[Req, Resp]{cmd}
}

// Send is [Server.Send] with typed payloads. A response of the wrong length is EMSGSIZE, which no
// mount can send as its error.
func (d MountCommand[Req, Resp]) Send(s *Server, rid format.Rid, req Req, cb func(Resp, error)) error {
	return s.Send(rid, d.cmd.nr, d.cmd.req.encode(req), func(b []byte, err error) { cb(d.cmd.response(b, err)) })
}

// Respond is [Client.Respond] with a typed payload, for a handler that keeps the id instead of
// reply.
func (d MountCommand[Req, Resp]) Respond(c *Client, id uint64, resp Resp) {
	c.Respond(id, d.cmd.resp.encode(resp), nil)
}

// MountRoute is an entry of [ClientOptions].Handle.
type MountRoute struct {
	cmd     format.NetCmd
	handler Handler
}

// Serve routes the command to a function that may reply after it has returned, like a [Handler]. A
// request that is too short does not reach fn.
func (d MountCommand[Req, Resp]) Serve(fn func(id uint64, req Req, reply func(Resp, error))) MountRoute {
	return MountRoute{d.cmd.nr, func(id uint64, b []byte, reply func([]byte, error)) {
		req, err := d.cmd.req.decode(b)
		if err != nil {
			reply(nil, fmt.Errorf("rpc: %s with %d bytes: %w", d.cmd.nr, len(b), d.cmd.badLength))
			return
		}
		fn(id, req, d.cmd.typed(reply))
	}}
}

// Handlers makes [ClientOptions].Handle of routes.
func Handlers(routes ...MountRoute) map[format.NetCmd]Handler {
	handle := make(map[format.NetCmd]Handler, len(routes))
	for _, r := range routes {
		handle[r.cmd] = r.handler
	}
	return handle
}
