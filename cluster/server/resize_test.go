// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/cluster/messages"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
)

// reportSizes is a mount that sees so many data blocks. It passes each answer to send.
func reportSizes(rid format.Rid, blocks uint64, send func(answer func())) map[format.NetCmd]rpc.Handler {
	return rpc.Handlers(rpc.MountOpenInoMap.Serve(func(
		_ uint64, args format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error),
	) {
		resp := format.NetOpenInoMap{Args: args}
		if args != messages.SizesRequest(rid) {
			reply(resp, nil)
			return
		}
		resp.Bits = messages.SizesAnswer(format.NetResize{MetaBlocks: metaBlocks, DataBlocks: blocks})
		send(func() { reply(resp, nil) })
	}))
}

// A mount joins while the server waits for the sizes of another one. The question leaves out the
// last byte of a rid.
func TestJoinDuringResize(t *testing.T) {
	const grown = dataBlocks + 5000
	for sees, want := range map[uint64]error{dataBlocks: syscall.EINVAL, grown: nil} {
		synctest.Test(t, func(t *testing.T) {
			v := newVolumeOf(t, 1, metaBlocks, dataBlocks)
			bigger := newVolumeOf(t, 1, metaBlocks, grown)
			s := v.start(func(o *server.Options) { o.Data = bigger.data })
			asking := v.mount(s, 7, 0, nil)
			held := make(chan func(), 1)
			v.mount(s, 0x800, 0, reportSizes(0x800, grown, func(answer func()) { held <- answer }))
			result := make(chan error)
			go func() { result <- asking.l.ResizeDevices(t.Context(), format.NetResize{DataBlocks: grown}) }()
			release := <-held
			v.mount(s, 0x900, 0, reportSizes(0x900, sees, func(answer func()) { answer() }))
			release()
			if err := <-result; !errors.Is(err, want) {
				t.Errorf("the new mount sees %d blocks: %v", sees, err)
			}
			if sup, _ := v.audit(); sup.TotalDataBlocks != sees {
				t.Errorf("the new mount sees %d of %d blocks", sees, sup.TotalDataBlocks)
			}
		})
	}
}
