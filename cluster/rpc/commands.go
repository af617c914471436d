// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"context"
	"fmt"
	"syscall"

	"scoutfs/format"
)

// The commands that a mount sends: number, request, response. See
// doc/reference/protocol.md#commands.
var (
	CmdAllocInodes       = define(format.CmdAllocInodes, u64, fixed[format.NetInoRange]())
	CmdGetLogTrees       = define(format.CmdGetLogTrees, none, fixed[format.LogTrees]())
	CmdCommitLogTrees    = define(format.CmdCommitLogTrees, fixed[format.LogTrees](), none)
	CmdGetRoots          = define(format.CmdGetRoots, none, fixed[format.NetRoots]())
	CmdGetLastSeq        = define(format.CmdGetLastSeq, none, u64)
	CmdLock              = define(format.CmdLock, fixed[format.NetLock](), fixed[format.NetLock]()).closing()
	CmdSrchGetCompact    = define(format.CmdSrchGetCompact, none, fixed[format.SrchCompact]())
	CmdSrchCommitCompact = define(format.CmdSrchCommitCompact, fixed[format.SrchCompact](), none)
	CmdGetLogMerge       = define(format.CmdGetLogMerge, none, fixed[format.MergeRequest]()).closing()
	CmdCommitLogMerge    = define(format.CmdCommitLogMerge, fixed[format.MergeComplete](), none).closing()
	CmdOpenInoMap        = define(format.CmdOpenInoMap, fixed[format.NetOpenInoMapArgs](),
		fixed[format.NetOpenInoMap]())
	CmdGetVolopt     = define(format.CmdGetVolopt, none, fixed[format.VolumeOptions]())
	CmdSetVolopt     = define(format.CmdSetVolopt, fixed[format.VolumeOptions](), none)
	CmdClearVolopt   = define(format.CmdClearVolopt, fixed[format.VolumeOptions](), none)
	CmdResizeDevices = define(format.CmdResizeDevices, fixed[format.NetResize](), none)
	CmdStatfs        = define(format.CmdStatfs, none, fixed[format.NetStatfs]())
	CmdFarewell      = define(format.CmdFarewell, none, none).closing()
)

// Command ties the number of a command to the types of its payloads, for the caller and for the
// handler.
type Command[Req, Resp any] struct {
	nr        format.NetCmd
	req       codec[Req]
	resp      codec[Resp]
	badLength error // the answer to a request of the wrong length
}

func define[Req, Resp any](nr format.NetCmd, req codec[Req], resp codec[Resp]) Command[Req, Resp] {
	return Command[Req, Resp]{nr: nr, req: req, resp: resp, badLength: syscall.EINVAL}
}

// closing makes a request of the wrong length close the connection.
func (d Command[Req, Resp]) closing() Command[Req, Resp] {
	d.badLength = ErrClose
	return d
}

// Call is [Client.Call] with typed payloads. A response of the wrong length is EMSGSIZE.
func (d Command[Req, Resp]) Call(ctx context.Context, c *Client, req Req) (Resp, error) {
	return d.response(c.Call(ctx, d.nr, d.req.encode(req)))
}

// Send is [Client.Send] with typed payloads. A response of the wrong length is EMSGSIZE.
func (d Command[Req, Resp]) Send(c *Client, req Req, cb func(Resp, error)) {
	c.Send(d.nr, d.req.encode(req), func(b []byte, err error) { cb(d.response(b, err)) })
}

func (d Command[Req, Resp]) response(b []byte, callErr error) (resp Resp, err error) {
	if callErr != nil {
		return resp, callErr
	}
	if resp, err = d.resp.decode(b); err != nil {
		return resp, fmt.Errorf("rpc: %s: response of %d bytes: %w", d.nr, len(b), syscall.EMSGSIZE)
	}
	return resp, nil
}

// Route is an entry of [ServerOptions].Handle.
type Route struct {
	Cmd     format.NetCmd
	Handler ServerHandler
}

// Serve routes the command to a function that returns the response. A request of the wrong length
// does not reach fn.
func (d Command[Req, Resp]) Serve(fn func(ctx context.Context, rid format.Rid, req Req) (Resp, error)) Route {
	return d.ServeAsync(func(ctx context.Context, rid format.Rid, _ uint64, req Req, reply func(Resp, error)) {
		reply(fn(ctx, rid, req))
	})
}

// ServeAsync is Serve for a function that may reply after it has returned, like a [ServerHandler].
func (d Command[Req, Resp]) ServeAsync(
	fn func(ctx context.Context, rid format.Rid, id uint64, req Req, reply func(Resp, error)),
) Route {
	return Route{d.nr, func(ctx context.Context, rid format.Rid, id uint64, b []byte, reply func([]byte, error)) {
		req, err := d.req.decode(b)
		if err != nil {
			reply(nil, fmt.Errorf("server: %s with %d bytes: %w", d.nr, len(b), d.badLength))
			return
		}
		fn(ctx, rid, id, req, d.typed(reply))
	}}
}

// typed wraps the reply function of a handler. An error has no payload.
func (d Command[Req, Resp]) typed(reply func([]byte, error)) func(Resp, error) {
	encode := d.resp.encode
	return func(resp Resp, err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		reply(encode(resp), nil)
	}
}
