// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"context"

	"scoutfs/host/callers"
	"scoutfs/volume"
)

// memory is that of a caller that waits in an ioctl. Its thread cannot run, nor its id be used
// again, before our reply.
type memory struct {
	caller *volume.Caller
	copier *callers.Copier // nil: the caller is trusted not to make a copy wait

	window []byte // stands in for the caller's memory from the address base on
	base   uint64
}

// write stores b at the caller's address addr.
func (m memory) write(addr uint64, b []byte) error {
	return m.move(callers.Copy{Thread: m.caller.PID, Addr: addr, Data: b, Write: true})
}

// read fills b with what is at the caller's address addr.
func (m memory) read(addr uint64, b []byte) error {
	return m.move(callers.Copy{Thread: m.caller.PID, Addr: addr, Data: b})
}

func (m memory) move(x callers.Copy) error {
	if at := x.Addr - m.base; at < uint64(len(m.window)) && len(x.Data) <= len(m.window[at:]) {
		if x.Write {
			copy(m.window[at:], x.Data)
		} else {
			copy(x.Data, m.window[at:])
		}
		return nil
	}
	if m.copier == nil {
		return x.Direct()
	}
	return m.caller.Killable(func(ctx context.Context) error { return m.copier.Run(ctx, x) })
}
