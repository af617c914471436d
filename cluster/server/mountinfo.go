// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// passInfoRequest passes a request for a [format.MountInfo] to the one mount that it names, so
// that a mount that hangs does not delay the answers of others. It does not block.
func (s *Server) passInfoRequest(args format.NetOpenInoMapArgs, reply openMapFunc) {
	answer := func(r format.NetOpenInoMap, err error) {
		r.Args = args
		if err != nil {
			r.SetAbsent()
		}
		reply(r, nil)
	}
	for _, rid := range queryAll(s.members, (*membership.Table).Greeters) {
		if format.InfoGroup(rid) == args.Group && query(s.members, rid, (*membership.Table).IsConnected) &&
			rpc.MountOpenInoMap.Send(s.net(), rid, args, answer) == nil {
			return
		}
	}
	absent := format.NetOpenInoMap{Args: args}
	absent.SetAbsent()
	reply(absent, nil)
}
